//! Runs agave 4.4.0 as a peer, in a cluster whose genesis agave's own tools made.

use {
    super::{
        Place,
        genesis::new_key,
        ports::NodePorts,
        process::{self, Process},
    },
    std::{
        fs,
        path::{Path, PathBuf},
        process::Command,
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_types::Pubkey,
};

/// The unpacked agave binaries and programs.
pub struct Agave {
    dir: PathBuf,
}

/// The contents of an Alpenglow development genesis.
pub struct GenesisPlan<'a> {
    /// The name and the stake in lamports of each validator.
    pub validators: &'a [(&'a str, u64)],
    /// The feature gates that stay inactive. A development genesis activates all others.
    pub inactive_gates: &'a [Pubkey],
}

impl Agave {
    /// Unpacks the binaries with `peer/setup.sh` in `$TANDEM_SHARED`, or in `../shared` from the repository.
    /// Returns `None` if that script does not exist.
    pub fn unpack() -> Result<Option<Self>, Failure> {
        let beside_repository = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared");
        let shared = std::env::var_os("TANDEM_SHARED").map_or_else(beside_repository, PathBuf::from);
        let setup = shared.join("peer/setup.sh");
        if !setup.is_file() {
            return Ok(None);
        }
        let printed = process::output(Command::new(setup), TOOL_TIMEOUT)?;
        Ok(Some(Self { dir: printed.trim().into() }))
    }

    /// Returns the folder with the `solana` CLI in `bin`, and the core and SPL programs in `programs`.
    pub fn folder(&self) -> &Path {
        &self.dir
    }

    /// Writes the genesis ledger to `ledger`. Writes `faucet.json` to `keys`, and for each validator
    /// `NAME-identity.json`, `NAME-vote.json` and `NAME-stake.json`.
    pub fn make_genesis(&self, plan: &GenesisPlan<'_>, keys: &Path, ledger: &Path) -> Result<(), Failure> {
        self.run_genesis(self.command("solana-genesis"), plan, keys, ledger)
    }

    /// Works like `make_genesis`, with epochs of `slots` slots.
    pub fn make_genesis_with_epoch_slots(
        &self,
        slots: u64,
        plan: &GenesisPlan<'_>,
        keys: &Path,
        ledger: &Path,
    ) -> Result<(), Failure> {
        let mut command = self.command("solana-genesis");
        command.args(["--slots-per-epoch", &slots.to_string()]);
        self.run_genesis(command, plan, keys, ledger)
    }

    /// Works like `make_genesis`, but the first epoch has only 32 slots and each later one doubles in length. The gates
    /// that shorten slots take effect in the second epoch, so this cluster reaches slots of 200 ms in seconds.
    /// `flags` are passed to `solana-genesis`.
    pub fn make_genesis_with(
        &self,
        flags: &[String],
        plan: &GenesisPlan<'_>,
        keys: &Path,
        ledger: &Path,
    ) -> Result<(), Failure> {
        let mut command = self.command("solana-genesis");
        command.arg("--enable-warmup-epochs").args(flags);
        self.run_genesis(command, plan, keys, ledger)
    }

    fn run_genesis(
        &self,
        mut command: Command,
        plan: &GenesisPlan<'_>,
        keys: &Path,
        ledger: &Path,
    ) -> Result<(), Failure> {
        command.args(["--cluster-type", "development", "--alpenglow", "--hashes-per-tick", "sleep"]);
        if command.get_args().all(|flag| flag != "--slots-per-epoch") {
            command.args(["--slots-per-epoch", "8192"]);
        }
        command.args(["--faucet-lamports", "500000000000000000"]);
        command.arg("--faucet-pubkey").arg(new_key(keys, "faucet")?.to_string()).arg("--ledger").arg(ledger);
        command.args(["--upgradeable-program", STAKE_PROGRAM, UPGRADEABLE_LOADER]);
        command.arg(self.dir.join("programs/core_bpf_stake-5.1.0.so")).arg("none");
        for gate in plan.inactive_gates {
            command.arg("--deactivate-feature").arg(gate.to_string());
        }
        // The command line has one stake for all bootstrap validators, so the others are listed in a file.
        let mut others = String::new();
        for (index, (name, stake)) in plan.validators.iter().enumerate() {
            let key = |role: &str| new_key(keys, &format!("{name}-{role}")).map(|key| key.to_string());
            let (identity, vote, stake_account) = (key("identity")?, key("vote")?, key("stake")?);
            let bls = self.bls_pubkey(&keys.join(format!("{name}-identity.json")))?;
            if index == 0 {
                command.args(["--bootstrap-validator", &identity, &vote, &stake_account]);
                command.args(["--bootstrap-validator-bls-pubkey", &bls]);
                command.args(["--bootstrap-validator-stake-lamports", &stake.to_string()]);
            } else {
                others += &format!(
                    "- {{balance_lamports: 500000000000, stake_lamports: {stake}, identity_account: \"{identity}\", \
                     vote_account: \"{vote}\", stake_account: \"{stake_account}\", bls_pubkey: \"{bls}\"}}\n"
                );
            }
        }
        if !others.is_empty() {
            let file = keys.join("validators.yml");
            fs::write(&file, format!("validator_accounts:\n{others}")).map_err(Failure::failed)?;
            command.arg("--validator-accounts-file").arg(file);
        }
        process::output(command, TOOL_TIMEOUT).map(drop)
    }

    /// Starts the validator `name` on the ledger that `make_genesis` wrote, as the cluster's entrypoint.
    /// Its log has warnings, errors and a line for each frozen bank.
    pub fn start(
        &self,
        name: &str,
        keys: &Path,
        ledger: &Path,
        ports: NodePorts,
        log: &Path,
    ) -> Result<Process, Failure> {
        Process::spawn(name, self.validator(&Place::here(), name, keys, ledger, ports), log)
    }

    /// Returns the command that `start` runs, for any place. A node that is not the entrypoint needs `--entrypoint`.
    pub fn validator(&self, place: &Place, name: &str, keys: &Path, ledger: &Path, ports: NodePorts) -> Command {
        let (mut command, ip) = (self.command_at(place, "agave-validator"), place.ip.to_string());
        // The shim satisfies agave's demand for a limit of a million open files.
        command.env("LD_PRELOAD", self.dir.join("nofile_shim.so")).env("RUST_LOG", "warn,solana_runtime::bank=info");
        command.arg("--ledger").arg(ledger).args(["--log", "-"]);
        command.arg("--identity").arg(keys.join(format!("{name}-identity.json")));
        command.arg("--vote-account").arg(keys.join(format!("{name}-vote.json")));
        command.args(["--bind-address", &ip, "--rpc-bind-address", &ip, "--allow-private-addr"]);
        command.args(["--gossip-port", &ports.gossip.to_string(), "--rpc-port", &ports.rpc.to_string()]);
        command.arg("--dynamic-port-range").arg(format!("{}-{}", ports.first_dynamic, ports.last_dynamic));
        command.args(["--no-xdp", "--no-os-network-limits-test", "--no-poh-speed-test", "--no-port-check"]);
        command.args(["--no-snapshots", "--no-snapshot-fetch", "--no-genesis-fetch"]);
        command.args(["--no-wait-for-vote-to-start-leader", "--full-rpc-api", "--enable-rpc-transaction-history"]);
        command.args(["--tpu-max-connections-per-ipaddr-per-minute", "1000"]);
        command
    }

    fn bls_pubkey(&self, keypair: &Path) -> Result<String, Failure> {
        let mut command = self.command("solana-keygen");
        command.arg("bls-pubkey").arg(keypair);
        let printed = process::output(command, TOOL_TIMEOUT)?;
        let key = printed.split_whitespace().last().map(str::to_owned);
        key.ok_or_else(|| Failure::failed("solana-keygen bls-pubkey printed nothing"))
    }

    fn command(&self, program: &str) -> Command {
        self.command_at(&Place::here(), program)
    }

    fn command_at(&self, place: &Place, program: &str) -> Command {
        let mut command = place.command(self.dir.join("bin-4.4.0").join(program));
        // A test cluster must not report to the metrics server of whoever runs the test.
        command.env_remove("SOLANA_METRICS_CONFIG");
        command
    }
}

const TOOL_TIMEOUT: Duration = Duration::from_secs(300);
const STAKE_PROGRAM: &str = "Stake11111111111111111111111111111111111111";
const UPGRADEABLE_LOADER: &str = "BPFLoaderUpgradeab1e11111111111111111111111";
