//! The lab validator: a staked peer whose blocks and votes a test scripts, beside real agave and Tandem nodes.
//!
//! The peer follows the chain and retransmits shreds while its caller waits. It sends nothing else unless told to.

pub mod blocks;
pub mod chain;
mod gossip;
pub mod network;
mod repair;
pub mod serve;

use {
    crate::{
        harness::{Cluster, ClusterSpec, Node},
        interrupt,
    },
    blocks::Builder,
    chain::Chain,
    network::Network,
    std::{
        net::SocketAddr,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_types::{Keypair, Pubkey, Signature, Signer, Slot},
    tandem_wire::NodeMessage,
};

/// A validator that a test scripts, and the `N` real nodes of its cluster. Arrays of length `N` are indexed by node.
pub struct Peer<const N: usize> {
    pub cluster: Cluster,
    pub network: Network<N>,
    pub chain: Chain,
    pub identity: Keypair,
    pub faucet: Keypair,
}

impl<const N: usize> Peer<N> {
    /// Starts the `N` nodes of `spec`, agave first, and joins them as a scripted peer with validator `lab`'s keys.
    pub fn start(spec: ClusterSpec) -> Result<Self, Failure> {
        // Slots of 400 ms leave several validators enough time on a small machine.
        let spec = spec.slow_slots();
        // This filter makes agave log how many votes it has refused, and why.
        let cluster = spec.with("agave", |agave| agave.log_filter("solana_metrics::metrics=info")).prepare()?;
        Self::join(cluster, N, None)
    }

    /// Starts the first `N` nodes of `cluster` and joins them as a scripted peer, announcing `serve_repair` if given.
    /// It waits for vote connections only with the first `awaited` nodes, because a failover pair does not take its
    /// staked identity, and so cannot connect, until the cluster produces blocks.
    pub fn join(mut cluster: Cluster, awaited: usize, serve_repair: Option<SocketAddr>) -> Result<Self, Failure> {
        for node in 0..N {
            cluster.start(node)?;
            cluster.until("the node answers JSON-RPC", |cluster| cluster.node(node).tip().map(Some))?;
        }
        let (identity, faucet) = (cluster.keypair("lab-identity")?, cluster.keypair("faucet")?);
        let chain = Chain::new(&cluster.genesis()?)?;
        let clients = cluster.nodes.first_chunk_mut().expect("the spec has N nodes");
        let network = Network::join(&identity, clients, awaited, chain.shred_version, serve_repair)?;
        Ok(Self { cluster, network, chain, identity, faucet })
    }

    /// Returns the real validators of the cluster.
    pub fn clients(&self) -> &[Node; N] {
        self.cluster.nodes.first_chunk().expect("the spec has N nodes")
    }

    /// Returns a builder of blocks for `slot`.
    pub fn builder(&self, slot: Slot) -> Builder<'_> {
        Builder { chain: &self.chain, leader: &self.identity, payer: &self.faucet, slot }
    }

    /// Receives shreds and votes until `is_done` holds, and returns whether it did in time. Fails if a real node exits.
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
            for process in self.cluster.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
                if let Some(status) = process.try_wait() {
                    let name = &process.name;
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

pub(crate) struct NodeKey(pub Keypair);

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
