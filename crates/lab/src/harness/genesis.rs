//! Keys and a genesis, made by the command an operator would use.

use {
    super::process,
    std::{path::Path, process::Command, time::Duration},
    tandem_env::exit::Failure,
    tandem_types::{Keypair, Pubkey, Signer},
};

/// What a genesis has besides the usual: two voters, and the identity of the pair. Those that do not say Alpenglow are of Tower BFT.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Genesis {
    #[default]
    Usual,
    /// The cluster votes by Alpenglow, and not by Tower BFT.
    Alpenglow,
    /// The pair has so much of the stake that nothing becomes final without it.
    Weighty,
    /// The same under Alpenglow.
    WeightyAlpenglow,
    /// A voter with a thirtieth of the stake, whose node never runs: its keys are at hand.
    SmallVoter,
    /// The same under Alpenglow.
    SmallVoterAlpenglow,
    /// Epochs of half a minute, and an authorized voter that can be changed by itself.
    ShortEpochs,
    /// Alpenglow, with the same epochs.
    ShortAlpenglow,
    /// As usual. Under Alpenglow with short epochs: there an account's identity changes with one.
    Rotating,
    /// Alpenglow with slots of 200 ms, in which the pair leads a third of the windows.
    FastSlots,
    /// Like `FastSlots`, with only the feature gates of agave 4.4, so that earlier versions can join.
    FastSlotsOfAgave44,
    /// Alpenglow with the stand-ins for the tip programs, and short epochs. The pair leads a third of the windows.
    Tips,
    /// Like `Tips`, with epochs of the usual length.
    TipsLongEpochs,
}

impl Genesis {
    /// The same in a cluster of Alpenglow.
    pub fn under_alpenglow(self) -> Self {
        match self {
            Self::Usual | Self::Alpenglow => Self::Alpenglow,
            Self::Weighty | Self::WeightyAlpenglow => Self::WeightyAlpenglow,
            Self::Rotating | Self::ShortEpochs | Self::ShortAlpenglow => Self::ShortAlpenglow,
            Self::SmallVoter | Self::SmallVoterAlpenglow => Self::SmallVoterAlpenglow,
            Self::FastSlots | Self::FastSlotsOfAgave44 | Self::Tips | Self::TipsLongEpochs => self,
        }
    }

    /// Or else of Tower BFT.
    pub fn is_alpenglow(self) -> bool {
        self.under_alpenglow() == self
    }
}

/// A keypair file `NAME.json`; its address.
pub fn new_key(folder: &Path, name: &str) -> Result<Pubkey, Failure> {
    let keypair = Keypair::new();
    tandem_identity::write_keypair_file(&keypair, &folder.join(format!("{name}.json"))).map_err(Failure::failed)?;
    Ok(keypair.pubkey())
}

/// Keys that are not there yet are made.
pub fn make_genesis(program: &Path, keys: &Path, genesis: &Path, plan: Genesis) -> Result<(), Failure> {
    let key = |name: &str| keys.join(format!("{name}.json"));
    let mut command = Command::new(program);
    command.arg("genesis").arg("--ledger").arg(genesis).arg("--faucet-pubkey").arg(key("faucet"));
    for voter in ["a", "b"] {
        command.arg("--bootstrap-validator");
        command.args(["identity", "vote", "stake"].map(|part| key(&format!("voter-{voter}-{part}"))));
    }
    command.arg("--bootstrap-validator");
    command.args(["validator-keypair", "vote-account-keypair", "stake-keypair"].map(key));
    let mut stakes = match plan {
        Genesis::Weighty | Genesis::WeightyAlpenglow => WEIGHTY_STAKES,
        Genesis::FastSlots | Genesis::FastSlotsOfAgave44 | Genesis::Tips | Genesis::TipsLongEpochs => FAST_SLOTS_STAKES,
        Genesis::Usual
        | Genesis::Alpenglow
        | Genesis::SmallVoter
        | Genesis::SmallVoterAlpenglow
        | Genesis::ShortEpochs
        | Genesis::ShortAlpenglow
        | Genesis::Rotating => STAKES,
    }
    .to_vec();
    if plan.is_alpenglow() {
        command.arg("--alpenglow");
    } else {
        // As `--tower-bft`, but earlier versions understand it too.
        command.arg("--deactivate-feature").arg(agave_feature_set::alpenglow::id().to_string());
    }
    match plan {
        Genesis::Usual | Genesis::Weighty | Genesis::Rotating | Genesis::Alpenglow | Genesis::WeightyAlpenglow => {}
        Genesis::FastSlots => _ = command.args(FAST_SLOTS_FLAGS),
        Genesis::FastSlotsOfAgave44 => {
            // Agave 4.4 has a placeholder for this gate, and earlier versions cannot replay the blocks that it allows.
            let fast_handover = agave_feature_set::alpenglow_fast_leader_handover::id().to_string();
            command.args(FAST_SLOTS_FLAGS).args(["--agave-release", "4.4", "--deactivate-feature", &fast_handover]);
        }
        Genesis::Tips | Genesis::TipsLongEpochs => {
            command.args(crate::block_engine::tip_programs::genesis_flags(&genesis.with_file_name("tip-programs"))?);
            if plan == Genesis::Tips {
                command.arg("--slots-per-epoch").arg(SHORT_EPOCH_SLOTS.to_string());
            }
        }
        Genesis::ShortAlpenglow => _ = command.arg("--slots-per-epoch").arg(SHORT_EPOCH_SLOTS.to_string()),
        Genesis::SmallVoter | Genesis::SmallVoterAlpenglow => {
            command.arg("--bootstrap-validator");
            command.args(["identity", "vote", "stake"].map(|part| key(&format!("voter-small-{part}"))));
            stakes.push(SMALL_STAKE);
        }
        Genesis::ShortEpochs => {
            command.arg("--slots-per-epoch").arg(SHORT_EPOCH_SLOTS.to_string());
            // Where an account has a BLS key, and this is active, a voter is changed together with that key, by other tools.
            let together = agave_feature_set::bls_pubkey_management_in_vote_account::id();
            command.arg("--deactivate-feature").arg(together.to_string());
        }
    }
    for stake in stakes {
        command.arg("--bootstrap-validator-stake-lamports").arg(stake.to_string());
    }
    process::output(command, Duration::from_secs(60)).map(drop)
}

/// The voters have 80 % of the stake, so the cluster goes on whatever the pair does; the pair leads every fifth slot.
const STAKES: [u64; 3] = [4_000_000_000_000, 4_000_000_000_000, 2_000_000_000_000];
/// The first voter begins the cluster, the pair's votes make blocks final, and the other voter follows.
const WEIGHTY_STAKES: [u64; 3] = [5_000_000_000_000, 500_000_000_000, 4_500_000_000_000];
/// The pair stays just below a third of the stake, and the voters finalize blocks without it.
const FAST_SLOTS_STAKES: [u64; 3] = [3_400_000_000_000, 3_300_000_000_000, 3_290_000_000_000];
const FAST_SLOTS_FLAGS: [&str; 2] = ["--target-tick-duration", "3125"];
const SMALL_STAKE: u64 = 350_000_000_000;
pub const SHORT_EPOCH_SLOTS: u64 = 64;
