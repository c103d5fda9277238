//! Who voted, by a footer's certificates, and what they get for it (vote_reward.rs, validated_reward_certificate.rs).

use {
    super::{
        FooterError,
        proven::{Shows, named},
    },
    crate::{Bank, Verify, bank::EpochEntry},
    rayon::prelude::*,
    std::collections::{BTreeMap, BTreeSet},
    tandem_bls::{Certified, Vote},
    tandem_entry::{Aggregate, Finalized, Footer},
    tandem_epoch::{Ranks, VoteRecord},
    tandem_types::{Pubkey, Slot},
};

/// Votes for one slot, checked. Whom they name votes with these accounts.
pub struct SlotVoters {
    pub slot: Slot,
    pub voters: BTreeSet<Pubkey>,
}

/// All that a footer has.
pub struct FooterVotes {
    /// For Notarize and Skip, and nothing else, validators are paid.
    paid: Option<SlotVoters>,
    finalized: Option<SlotVoters>,
}

impl Bank {
    /// Whose votes this block pays, and for which slot.
    pub fn paid_votes(&self) -> Option<&SlotVoters> {
        self.footer_votes.get()?.paid.as_ref()
    }

    /// Who made the newest block final that the leader of this one knew to be so.
    pub fn finalizing_votes(&self) -> Option<&SlotVoters> {
        self.footer_votes.get()?.finalized.as_ref()
    }

    /// Who has voted by this block's footer, if that is true. No transaction of the block changes it, so it may be asked while they run.
    pub fn votes_of(&self, footer: &Footer, shred_version: u16, verify: Verify) -> Result<FooterVotes, FooterError> {
        let skipped = footer.skipped.iter().map(|votes| (Vote::Skip { slot: votes.slot }, votes));
        let notarized = footer.notarized.iter().map(|(block, votes)| {
            let vote = Vote::Notarize { slot: votes.slot, block: *block };
            (vote, votes)
        });
        let paid: Vec<Sum<'_>> =
            skipped.chain(notarized).map(|(vote, votes)| (Shows::Cast(vote), &votes.votes)).collect();
        for slot in paid.iter().map(|(shows, _)| shows.slot()) {
            let is_paid_here = slot.checked_add(PAID_AFTER) == Some(self.slot) && Some(slot) > self.tower_until;
            if !is_paid_here {
                return Err(FooterError::NotPaidHere(slot));
            }
        }
        let finalized = footer.finalized.as_ref().map(proofs).unwrap_or_default();
        if verify == Verify::Signatures {
            self.check_sums(&[&paid[..], &finalized].concat(), shred_version)?;
        }
        let of_slot = |sums: &[Sum<'_>]| {
            sums.first()
                .map(|(shows, _)| Ok(SlotVoters { slot: shows.slot(), voters: self.named_in(sums)? }))
                .transpose()
        };
        Ok(FooterVotes { paid: of_slot(&paid)?, finalized: of_slot(&finalized)? })
    }

    /// The vote accounts of those who made a block final, if that is true. This bank has to know the stakes of that block's epoch, and nothing else of it.
    pub fn finalizers_of(&self, said: &Finalized, shred_version: u16) -> Result<BTreeSet<Pubkey>, FooterError> {
        let sums = proofs(said);
        self.check_sums(&sums, shred_version)?;
        self.named_in(&sums)
    }

    /// Our vote waits for these. Side by side where there are cores to spare.
    fn check_sums(&self, sums: &[Sum<'_>], shred_version: u16) -> Result<(), FooterError> {
        let check = |(shows, votes): &Sum<'_>| {
            let (slot, entry) = (shows.slot(), self.entry_of(shows.slot())?);
            entry
                .proven
                .check(entry.ranks(), *shows, votes, shred_version)
                .map_err(|error| FooterError::Votes { slot, error })
        };
        if rayon::current_num_threads() < SPARE_FROM_THREADS {
            return sums.iter().try_for_each(check);
        }
        sums.par_iter().find_map_first(|sum| check(sum).err()).map_or(Ok(()), Err)
    }

    fn named_in(&self, sums: &[Sum<'_>]) -> Result<BTreeSet<Pubkey>, FooterError> {
        let mut voters = BTreeSet::new();
        for (shows, votes) in sums {
            let slot = shows.slot();
            voters.extend(named(self.ranks(slot)?, *shows, votes).map_err(|error| FooterError::Votes { slot, error })?);
        }
        Ok(voters)
    }

    /// Who may vote in a slot, if this bank knows the stakes of its epoch.
    pub fn ranks(&self, slot: Slot) -> Result<&Ranks, FooterError> {
        self.entry_of(slot).map(EpochEntry::ranks)
    }

    fn entry_of(&self, slot: Slot) -> Result<&EpochEntry, FooterError> {
        let epoch = self.chain.epoch_schedule.get_epoch(slot);
        self.epoch_stakes.get(&epoch).map(AsRef::as_ref).ok_or(FooterError::Voters(slot))
    }

    /// Into the vote accounts. Of what a validator earns it gets one half, and this block's leader the other.
    pub(super) fn record_votes(&self, votes: &FooterVotes, time_ns: i64) -> Result<(), FooterError> {
        let changed_in = self.chain.epoch_schedule.get_epoch(self.tower_until.unwrap_or(0));
        let time_of = |slot: Slot| {
            let since = self.slot_params.duration_ns(slot.saturating_add(1), self.slot);
            time_ns.saturating_sub(i64::try_from(since).unwrap_or(i64::MAX))
        };
        let prize = votes.paid.as_ref().map(|paid| self.prize_of(paid.slot)).transpose()?;
        let mut records: BTreeMap<Pubkey, VoteRecord> = BTreeMap::new();
        let mut for_leader = 0_u64;
        let all = [&votes.paid, &votes.finalized].into_iter().flatten().flat_map(|votes| &votes.voters);
        for vote in all.collect::<BTreeSet<_>>() {
            let Some(mut record) = self.vote_record(vote) else { continue };
            if let (Some(paid), Some(prize)) = (&votes.paid, &prize)
                && paid.voters.contains(vote)
            {
                record.voted(paid.slot, time_of(paid.slot));
                let lamports = prize.of(self.entry_of(paid.slot)?.stakes.vote_account_stake(vote));
                for_leader = for_leader.saturating_add(lamports - lamports / 2);
                if lamports / 2 > 0 {
                    record.earned(lamports / 2, self.epoch, changed_in);
                }
            }
            if let Some(finalized) = votes.finalized.as_ref().filter(|finalized| finalized.voters.contains(vote)) {
                record.rooted(finalized.slot);
                record.voted(finalized.slot, time_of(finalized.slot));
            }
            records.insert(*vote, record);
        }
        let leader = self.leader.vote;
        if for_leader > 0
            && let Some(mut record) = records.remove(&leader).or_else(|| self.vote_record(&leader))
        {
            record.earned(for_leader, self.epoch, changed_in);
            records.insert(leader, record);
        }
        let accounts: Vec<_> = records.into_iter().map(|(vote, record)| (vote, record.into_account())).collect();
        self.store(&accounts);
        Ok(())
    }

    fn vote_record(&self, vote: &Pubkey) -> Option<VoteRecord> {
        let stakes = self.stakes.read().expect("invariant: no panic while the stakes are held");
        VoteRecord::read(vote, stakes.vote_accounts().get(vote)?.account())
    }

    fn prize_of(&self, slot: Slot) -> Result<Prize, FooterError> {
        let inflation = self.inflation_of(self.epoch).ok_or(FooterError::Inflation)?;
        let shares = u128::from(inflation.slots) * u128::from(self.entry_of(slot)?.stakes.total_stake());
        Ok(Prize { lamports: inflation.lamports, shares })
    }
}

/// What all stake together would earn by one slot, as a part of the epoch's inflation.
struct Prize {
    lamports: u64,
    shares: u128,
}

impl Prize {
    fn of(&self, stake: u64) -> u64 {
        let lamports = (u128::from(self.lamports) * u128::from(stake)).checked_div(self.shares).unwrap_or(0);
        u64::try_from(lamports).expect("invariant: it is a part of the epoch's inflation")
    }
}

/// Votes of many under one signature.
type Sum<'a> = (Shows, &'a Aggregate);

fn proofs(said: &Finalized) -> Vec<Sum<'_>> {
    let Finalized { slot, block, ref votes, ref notarized } = *said;
    match notarized {
        None => vec![(Shows::Certified(Certified::FinalizedFast { slot, block }), votes)],
        Some(notarized) => vec![
            (Shows::Certified(Certified::Notarized { slot, block }), notarized),
            (Shows::Certified(Certified::Finalized { slot }), votes),
        ],
    }
}

const SPARE_FROM_THREADS: usize = 4;
/// Slots from a vote to the block that pays it (reward_certificate.rs: NUM_SLOTS_FOR_REWARD).
const PAID_AFTER: u64 = 8;
