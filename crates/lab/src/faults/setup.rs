//! The clusters on which the fault scenarios of a failover pair are played.

use {
    crate::harness::{ClusterSpec, Stake},
    agave_feature_set::bls_pubkey_management_in_vote_account,
    std::path::PathBuf,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setup {
    /// Two voters have 80 % of the stake, so the cluster goes on whatever the failover pair does.
    Usual,
    /// The failover pair has 45 % of the stake, so nothing is finalized without it.
    Weighty,
    /// A further validator has a thirtieth of the stake. It has no node, and the scenario uses its keys.
    SmallVoter,
    /// A cluster for changing the authorized voter. That takes two epochs, so an epoch lasts only half a minute.
    ShortEpochs,
    /// A cluster for changing the vote account's identity. Under Alpenglow that takes an epoch, so epochs are short.
    Rotating,
}

impl Setup {
    /// Returns this setup's cluster spec. Slots are slowed to 400 ms, because etcd and tcpdump need CPU time too.
    pub fn spec(self, program: PathBuf, is_alpenglow: bool) -> ClusterSpec {
        let stakes = if self == Self::Weighty { [50, 5, 45] } else { [40, 40, 20] };
        let spec = ClusterSpec::new(program).slow_slots().two_voters_and_a_pair(stakes.map(Stake::percent));
        let spec = if is_alpenglow { spec } else { spec.tower_bft() };
        match (self, is_alpenglow) {
            (Self::Usual | Self::Weighty, _) | (Self::Rotating, false) => spec,
            (Self::SmallVoter, _) => spec.absent("voter-small", Stake::sol(350)),
            (Self::ShortEpochs | Self::Rotating, true) => spec.epoch_slots(SHORT_EPOCH_SLOTS),
            // With this gate, a voter can be changed only together with its BLS key.
            (Self::ShortEpochs, false) => {
                spec.epoch_slots(SHORT_EPOCH_SLOTS).inactive_gates(&[bls_pubkey_management_in_vote_account::ID])
            }
        }
    }
}

pub const SHORT_EPOCH_SLOTS: u64 = 64;
