//! Four validators that are a cluster: two voters with most of the stake, and the pair.

use {
    super::{
        Genesis, Place,
        genesis::{make_genesis, new_key},
        ports::NodePorts,
        process::Process,
    },
    std::{
        collections::BTreeMap,
        fs,
        net::SocketAddr,
        path::{Path, PathBuf},
    },
    tandem_env::exit::Failure,
    tandem_types::{Pubkey, Signer},
};

/// Which part a node plays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    Voter,
    Primary,
    Secondary,
}

pub struct Node {
    pub name: String,
    pub part: Part,
    /// Whose keys it has: its own name, or that of the node it is a twin of.
    keys: String,
    /// The flags that this node gets instead of the pair's flags.
    store: Option<Vec<String>>,
    pub ledger: PathBuf,
    pub rpc_address: SocketAddr,
    pub release_log: PathBuf,
    pub process: Option<Process>,
    pub place: Place,
    /// Values that stand in for those of `flags`, or flags that come besides; `None` for a flag without a value.
    pub changes: BTreeMap<&'static str, Option<String>>,
    pub ports: NodePorts,
    /// It has no ledger of its own, and fetches a snapshot.
    pub fetches: bool,
}

pub struct Cluster {
    pub keys: PathBuf,
    pub nodes: Vec<Node>,
    pub pair_identity: Pubkey,
    pub vote_account: Pubkey,
    pub dir: PathBuf,
    /// The validator that all run.
    pub program: PathBuf,
    base_port: u16,
    /// Of both machines of the pair.
    pair_flags: Vec<String>,
    makes_snapshots: bool,
}

pub const VOTER_A: usize = 0;
pub const VOTER_B: usize = 1;
pub const PRIMARY: usize = 2;
pub const SECONDARY: usize = 3;

/// Some 20 s.
const FULL_SNAPSHOT_SLOTS: u64 = 50;

/// The order of `Cluster::nodes`; twins come behind them.
const PARTS: [(&str, Part); 4] =
    [("voter-a", Part::Voter), ("voter-b", Part::Voter), ("primary", Part::Primary), ("secondary", Part::Secondary)];

/// What a cluster is made of.
pub struct Plan {
    /// The validator.
    pub program: PathBuf,
    pub dir: PathBuf,
    /// Each node has a hundred ports, after the hundred that is etcd's.
    pub base_port: u16,
    /// Of both machines of the pair, those of their store among them.
    pub pair_flags: Vec<String>,
    /// By node; loopback where none is given.
    pub places: Vec<Option<Place>>,
    pub genesis: Genesis,
    /// The voters make some, and whoever has no ledger begins from one.
    pub makes_snapshots: bool,
}

impl Cluster {
    /// Makes keys and a genesis, and a ledger folder for each node. Starts nothing.
    pub fn prepare(plan: Plan) -> Result<Self, Failure> {
        let Plan { program, dir, base_port, pair_flags, places, genesis, makes_snapshots } = plan;
        let keys = dir.join("keys");
        let pair_identity = new_key(&keys, "validator-keypair")?;
        let vote_account = new_key(&keys, "vote-account-keypair")?;
        new_key(&keys, "secondary-validator-keypair")?;
        let made = dir.join("genesis");
        make_genesis(&program, &keys, &made, genesis)?;
        let mut nodes = Vec::new();
        for (index, (name, part)) in (0u16..).zip(PARTS) {
            let ledger = dir.join(name);
            copy_genesis(&made, &ledger)?;
            let ports = NodePorts::of(base_port, index);
            let place = places.get(usize::from(index)).cloned().flatten().unwrap_or_else(Place::here);
            nodes.push(Node {
                name: name.to_owned(),
                part,
                keys: name.to_owned(),
                store: None,
                release_log: dir.join(format!("{name}.released")),
                ledger,
                rpc_address: SocketAddr::from((place.ip, ports.rpc)),
                process: None,
                place,
                changes: BTreeMap::new(),
                ports,
                fetches: false,
            });
        }
        // Said to the one that names no entrypoints. The first version's genesis does not say it.
        let begins = |folder: &Path| folder.join("cluster-begins-here");
        if begins(&made).exists() {
            fs::rename(begins(&made), begins(&nodes[VOTER_A].ledger)).map_err(Failure::failed)?;
        }
        Ok(Self { program, dir, base_port, keys, nodes, pair_identity, vote_account, pair_flags, makes_snapshots })
    }

    /// The flags a node is started with: for the pair, those of Solana's failover guide (docs/book).
    pub fn flags(&self, index: usize) -> Vec<String> {
        let node = &self.nodes[index];
        let key = |name: &str| self.keys.join(format!("{name}.json")).display().to_string();
        let mut flags = vec!["--ledger".to_owned(), node.ledger.display().to_string()];
        let mut add = |flag: &str, value: String| flags.extend([flag.to_owned(), value]);
        add("--bind-address", node.place.ip.to_string());
        add("--gossip-port", node.ports.gossip.to_string());
        add("--dynamic-port-range", format!("{}-{}", node.ports.first_dynamic, node.ports.last_dynamic));
        add("--rpc-port", node.ports.rpc.to_string());
        add("--faucet-keypair", key("faucet"));
        add("--release-log", node.release_log.display().to_string());
        match node.part {
            Part::Voter => {
                add("--identity", key(&format!("{}-identity", node.keys)));
                add("--vote-account", key(&format!("{}-vote", node.keys)));
            }
            Part::Primary => {
                add("--identity", key("validator-keypair"));
                add("--vote-account", key("vote-account-keypair"));
            }
            Part::Secondary => {
                add("--identity", key("secondary-validator-keypair"));
                add("--authorized-voter", key("validator-keypair"));
                add("--vote-account", key("vote-account-keypair"));
            }
        }
        if index != VOTER_A {
            add("--entrypoint", {
                let voter = &self.nodes[VOTER_A];
                SocketAddr::from((voter.place.ip, voter.ports.gossip)).to_string()
            });
        }
        if !node.fetches {
            // To find out that nobody has any takes a while.
            flags.push("--no-snapshot-fetch".to_owned());
        }
        if self.makes_snapshots && node.part == Part::Voter {
            flags.extend(["--no-incremental-snapshots", "--snapshot-interval-slots"].map(str::to_owned));
            flags.push(FULL_SNAPSHOT_SLOTS.to_string());
        }
        // As agave's test validator: whoever tries things out wants to see them.
        flags.push("--enable-rpc-transaction-history".to_owned());
        if node.part == Part::Secondary {
            flags.push("--no-check-vote-account".to_owned());
        }
        match (&node.store, node.part) {
            (Some(store), _) => flags.extend(store.iter().cloned()),
            (None, Part::Voter) => {}
            (None, Part::Primary | Part::Secondary) => flags.extend(self.pair_flags.iter().cloned()),
        }
        for (flag, value) in &node.changes {
            match (flags.iter().position(|known| known == flag), value) {
                (Some(at), Some(value)) => flags[at + 1].clone_from(value),
                (Some(_), None) => {}
                (None, value) => flags.extend([(*flag).to_owned()].into_iter().chain(value.clone())),
            }
        }
        flags
    }

    /// Gives one machine of the pair its own store flags, from its next start on. They replace the store's kind,
    /// endpoints and certificates in the pair's flags; the other flags of the pair stay.
    pub fn set_store_flags(&mut self, node: usize, mut flags: Vec<String>) {
        const STORE_FLAGS: [&str; 5] =
            ["--tower-storage", "--etcd-endpoint", "--etcd-cacert-file", "--etcd-cert-file", "--etcd-key-file"];
        let mut shared = self.pair_flags.iter();
        while let Some(word) = shared.next() {
            if STORE_FLAGS.contains(&word.as_str()) {
                shared.next();
            } else {
                flags.push(word.clone());
            }
        }
        self.nodes[node].store = Some(flags);
    }

    /// A process with the keys of the node `of`, in the same place, but with a ledger folder and ports of its own and with a
    /// store (its flags) that the others know nothing of. Returns its number; nothing is started.
    pub fn add_twin(&mut self, of: usize, store: Vec<String>) -> Result<usize, Failure> {
        let original = &self.nodes[of];
        let name = format!("{}-twin", original.name);
        let ledger = self.dir.join(&name);
        copy_genesis(&original.ledger, &ledger)?;
        let ports = NodePorts::of(self.base_port, u16::try_from(self.nodes.len()).unwrap_or(u16::MAX));
        let twin = Node {
            part: original.part,
            keys: original.keys.clone(),
            store: Some(store),
            rpc_address: SocketAddr::from((original.place.ip, ports.rpc)),
            process: None,
            place: original.place.clone(),
            changes: BTreeMap::new(),
            release_log: self.dir.join(format!("{name}.released")),
            ledger,
            ports,
            name,
            fetches: self.makes_snapshots,
        };
        self.nodes.push(twin);
        Ok(self.nodes.len() - 1)
    }

    /// A new machine in the place of a node that does not run: it has the genesis, and nothing else.
    pub fn empty_ledger(&mut self, index: usize) -> Result<(), Failure> {
        self.nodes[index].fetches = self.makes_snapshots;
        let ledger = &self.nodes[index].ledger;
        let empty = || {
            for entry in fs::read_dir(ledger)? {
                let entry = entry?;
                match entry.file_type()?.is_dir() {
                    true => fs::remove_dir_all(entry.path())?,
                    false if entry.file_name() == "genesis.bin" => {}
                    false => fs::remove_file(entry.path())?,
                }
            }
            Ok::<(), std::io::Error>(())
        };
        empty().map_err(|error| Failure::failed(format!("{}: {error}", ledger.display())))
    }

    /// Ends the twins and forgets what they held.
    pub fn dismiss_twins(&mut self) -> Result<(), Failure> {
        for twin in self.nodes.drain(PARTS.len()..) {
            let Node { process, ledger, release_log, .. } = twin;
            drop(process);
            fs::remove_dir_all(&ledger).map_err(|error| Failure::failed(format!("{}: {error}", ledger.display())))?;
            // It is not there if nothing was released.
            let _ = fs::remove_file(release_log);
        }
        Ok(())
    }

    /// The nodes that speak, or may speak, with the keys of the node `of`.
    pub fn with_keys_of(&self, of: usize) -> Vec<usize> {
        let is_of_pair = |node: &Node| node.part != Part::Voter;
        let original = &self.nodes[of];
        let same = |node: &Node| node.keys == original.keys || (is_of_pair(node) && is_of_pair(original));
        (0..self.nodes.len()).filter(|index| same(&self.nodes[*index])).collect()
    }

    /// The voters' addresses are not kept: only a scenario with a twin of one asks.
    pub fn identity_of_voter_b(&self) -> Result<Pubkey, Failure> {
        let path = self.keys.join("voter-b-identity.json");
        tandem_identity::read_keypair_file(&path).map(|key| key.pubkey()).map_err(Failure::failed)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // All at once, then each is waited for as it is dropped.
        self.nodes.iter_mut().filter_map(|node| node.process.as_mut()).for_each(Process::ask_to_end);
    }
}

fn copy_genesis(from: &Path, ledger: &Path) -> Result<(), Failure> {
    let copy = || {
        fs::create_dir_all(ledger)?;
        fs::copy(from.join("genesis.bin"), ledger.join("genesis.bin"))
    };
    copy().map(drop).map_err(|error| Failure::failed(format!("{}: {error}", ledger.display())))
}
