//! The lab validator: a staked peer whose blocks and votes a test scripts, beside real agave and Tandem nodes.
//!
//! The peer follows the chain and retransmits shreds while its caller waits. It sends nothing else unless told to.

pub mod blocks;
pub mod chain;
mod gossip;
pub mod network;
mod repair;

use {
    crate::{
        harness::client::{Client, ClusterFolder},
        interrupt,
    },
    agave_feature_set as gates,
    blocks::Builder,
    chain::Chain,
    network::Network,
    std::time::{Duration, Instant},
    tandem_env::exit::Failure,
    tandem_types::{Keypair, Pubkey, Signature, Signer, Slot},
    tandem_wire::NodeMessage,
};

/// The lab validator and the `N` real validators of its cluster. Every array of `N` values has the order of `clients`.
pub struct Peer<const N: usize> {
    pub clients: [Client; N],
    pub network: Network<N>,
    pub chain: Chain,
    pub identity: Keypair,
    pub faucet: Keypair,
}

impl<const N: usize> Peer<N> {
    /// Joins the cluster as the validator that its genesis calls `lab`.
    pub fn join(folder: &ClusterFolder, mut clients: [Client; N]) -> Result<Self, Failure> {
        let (identity, faucet) = (folder.keypair("lab-identity")?, folder.keypair("faucet")?);
        let chain = Chain::new(&folder.genesis()?)?;
        let network = Network::join(&identity, &mut clients, chain.shred_version)?;
        Ok(Self { clients, network, chain, identity, faucet })
    }

    /// Returns a builder of blocks for `slot`.
    pub fn builder(&self, slot: Slot) -> Builder<'_> {
        Builder { chain: &self.chain, leader: &self.identity, payer: &self.faucet, slot }
    }

    /// Receives shreds and votes until `is_done` holds, and returns whether it did in time. Fails if a client exits.
    pub fn wait(
        &mut self,
        timeout: Duration,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let deadline = Instant::now() + timeout;
        loop {
            self.network.receive(&mut self.chain)?;
            if is_done(self)? {
                return Ok(true);
            }
            for Client { name, process, .. } in &mut self.clients {
                if let Some(status) = process.try_wait() {
                    return Err(Failure::failed(format!("{name} exited with {status}; {}", process.log_tail(20))));
                }
            }
            if Instant::now() > deadline {
                return Ok(false);
            }
            interrupt::pause(Duration::from_millis(5))?;
        }
    }
}

impl<const N: usize> Drop for Peer<N> {
    fn drop(&mut self) {
        self.clients.iter_mut().for_each(|client| client.process.kill());
    }
}

struct NodeKey(Keypair);

impl tandem_gossip::Signer for NodeKey {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.0.sign_message(bytes)
    }
}

impl tandem_repair::Signer for NodeKey {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.0.sign_message(bytes)
    }
}

/// The feature gates that a cluster with the lab validator leaves inactive.
pub const INACTIVE_GATES: [Pubkey; 5] = [
    // Slots of 400 ms leave several validators enough time on a small machine.
    gates::reduce_slot_time_to_350ms::ID,
    gates::reduce_slot_time_to_300ms::ID,
    gates::reduce_slot_time_to_250ms::ID,
    gates::reduce_slot_time_to_200ms::ID,
    // The lab validator sends shreds directly to the clients, not along the turbine tree.
    gates::verify_retransmitter_signature::ID,
];
