//! The voter's own data for each frozen block, and the conversion of a frozen block for fork choice.

use {
    crate::{FrozenBlock, LandedVote, TowerState, VoteTime},
    std::sync::Arc,
    tandem_commitment::fork_choice::{self, VoterIx},
    tandem_types::{Hash, Pubkey, Slot},
};

pub(crate) type Forks = fork_choice::Forks<BlockInfo>;

#[derive(Debug)]
pub(crate) struct BlockInfo {
    pub block_id: Hash,
    pub last_blockhash: Hash,
    pub block_height: u64,
    pub leader: Pubkey,
    /// The newest of our votes that landed in this block or before it on its fork.
    pub our_last_landed: Option<Slot>,
    pub our_timestamp: Option<VoteTime>,
    /// Every validator's on-chain tower in this block, for switching proofs. Those use only fork tips, so the list is
    /// cleared when the block gets a child. Otherwise the unrooted blocks of a long partition would take gigabytes.
    pub towers: Vec<(VoterIx, Arc<TowerState>)>,
}

impl BlockInfo {
    /// Extracts the voter's data from a frozen block. `voters` has the voter index of each of `block.votes`.
    pub fn new(block: &FrozenBlock, voters: &[VoterIx]) -> Self {
        Self {
            block_id: block.block_id,
            last_blockhash: block.last_blockhash,
            block_height: block.block_height,
            leader: block.leader,
            our_last_landed: block.our_landed.as_ref().and_then(|our| our.tower.last_voted_slot()),
            our_timestamp: block.our_landed.as_ref().and_then(|our| our.timestamp),
            towers: voters.iter().copied().zip(block.votes.iter().map(|vote| vote.tower.clone())).collect(),
        }
    }
}

impl FrozenBlock {
    pub(crate) fn followed(&self) -> fork_choice::BlockVotes {
        let vote = |LandedVote { vote_account, node, stake, tower }: &LandedVote| {
            let live = tower.live_at(self.key.slot).checked_sub(1).and_then(|index| tower.votes.get(index));
            let (newest, live) = (tower.last_voted_slot(), live.map(|lockout| lockout.slot()));
            fork_choice::Vote { account: *vote_account, node: *node, stake: *stake, newest, live, root: tower.root }
        };
        let Self { key, parent, epoch, total_stake, .. } = *self;
        fork_choice::BlockVotes { key, parent, epoch, total_stake, votes: self.votes.iter().map(vote).collect() }
    }
}
