//! Returns the identity to Tandem: agave steps down, its votes are merged, and the seal is lifted.
//!
//! agave's `setIdentity` only queues an event for its voting loop, so it can return before the last vote. That loop
//! writes the file before it sends a vote, and it also moves the tip. A tip that moves on while the file stays the same
//! therefore shows that the loop has changed its identity.

use {
    super::*,
    crate::objections::check_start,
    tandem_tower_storage::{AgaveVotes, VoteFile},
    tandem_types::NUM_CONSECUTIVE_LEADER_SLOTS,
};

/// The state of agave since it has last shown a sign of voting.
pub(super) struct Stop {
    process: Option<AgaveProcess>,
    file: Option<VoteFile>,
    since: MonoTime,
    /// The newest slot that was known at that time.
    slot: Slot,
    /// When agave's tip was first seen past that slot.
    moved_on_at: Option<MonoTime>,
}

impl Service {
    /// Records the return before agave steps down, so that the step-down is not taken for an operator's silence.
    pub(super) fn begin_return(&mut self, io: &mut impl FallbackIo, view: &View, seal: &FallbackSeal) -> Outcome {
        if self.pair_tip() == 0 {
            return Err("no Tandem machine has caught up; start one, and repeat the return".into());
        }
        if let Some(agave) = running_agave(io, view, seal)?.filter(|agave| agave.has_identity)
            && !self.is_between_windows(agave, PLANNED_GAP_SLOTS, view.now)
        {
            return waiting(AWAITS_GAP, SLOW);
        }
        self.store_seal(view, Some(FallbackSeal { phase: Phase::Returning, ..seal.clone() }), "the return has begun")
    }

    pub(super) fn give_back(&mut self, io: &mut impl FallbackIo, view: &View, seal: &FallbackSeal) -> Outcome {
        self.outage = OutageTimer::default();
        let earlier = self.stop.take();
        let agave = running_agave(io, view, seal)?;
        let process = agave.map(|agave| agave.process);
        // An unanswered `setIdentity` may be past its check of the file. Only a later answer rules that out.
        let may_get_identity = seal.process == process && self.stepped_down != process;
        if let Some(agave) = agave.filter(|agave| agave.has_identity || may_get_identity) {
            self.stepped_down = None;
            if seal.process != process {
                return self.store_seal(view, Some(FallbackSeal { process, ..seal.clone() }), STEPS_DOWN);
            } else if agave.has_identity && !self.may_switch_now(io)? {
                return waiting(AWAITS_GAP, FAST);
            }
            io.step_down(agave.process)?;
            self.stepped_down = process;
            return waiting(STEPS_DOWN, Duration::ZERO);
        }
        let mut request = self.claim_request(io, view, "an operator has asked for the return to Tandem".into());
        if seal.process.is_some() {
            let (file, now) = (io.read_file().ok().flatten(), io.now());
            let tip = agave.map_or(0, |agave| agave.tip).max(self.pair_tip());
            let slot = tip.max(file.as_ref().and_then(VoteFile::last_vote).max(seal.last_vote).unwrap_or(0));
            let unchanged = earlier.filter(|stop| stop.process == process && stop.file == file && stop.slot > 0);
            let stop =
                self.stop.insert(unchanged.unwrap_or(Stop { process, file, since: now, slot, moved_on_at: None }));
            if agave.is_some_and(|agave| agave.tip > stop.slot + 1) {
                stop.moved_on_at.get_or_insert(now);
            }
            let Some(votes) = final_votes(stop, view, seal, tip) else { return waiting(STEPS_DOWN, FAST) };
            request = self.store.merge_from_agave(request, seal, votes).map_err(|error| error.to_string())?;
            if io.read_file().ok().flatten() != stop.file {
                return waiting(STEPS_DOWN, FAST);
            }
        }
        // Without the file, agave refuses a `setIdentity` that is still under way, or that a script sends later.
        io.set_files_aside()?;
        match self.ask_agave(io) {
            Ok(agave) if agave.has_identity => return waiting(STEPS_DOWN, FAST),
            Err(silence) if seal.process.is_some_and(|process| !io.is_down(process)) => return Err(silence),
            Ok(_) | Err(_) => {}
        }
        written(self.store.lift_fallback_seal(&request), "the identity is back with Tandem")
    }
}

/// Returns agave's state, or `None` if it is down. Fails if it cannot be stopped, or might vote after a restart.
fn running_agave<'a>(
    io: &mut impl FallbackIo,
    view: &'a View,
    seal: &FallbackSeal,
) -> Result<Option<&'a AgaveStatus>, String> {
    match &view.agave {
        Ok(agave) => check_start(agave).map(|()| Some(agave)),
        Err(_) if seal.process.is_none_or(|process| io.is_down(process)) => Ok(None),
        Err(_) => Err("agave does not answer, and may still vote; stop its process".into()),
    }
}

/// Returns all that agave can have signed, or `None` while it may still add to that. `tip` is the cluster's.
fn final_votes<'a>(stop: &'a Stop, view: &View, seal: &FallbackSeal, tip: Slot) -> Option<AgaveVotes<'a>> {
    let (file, quiet_for) = (stop.file.as_ref(), view.now.since(stop.since));
    let led_until = (tip.max(stop.slot) + NUM_CONSECUTIVE_LEADER_SLOTS) | (NUM_CONSECUTIVE_LEADER_SLOTS - 1);
    let is_alpenglow = view.snapshot.votes.is_some() || matches!(file, Some(VoteFile::History(_)));
    // Until this process has voted, the file may lack an earlier one's votes, whose slots were confirmed by then.
    let unknown_until = seal.last_vote.filter(|slot| is_alpenglow && file.and_then(VoteFile::last_vote) < Some(*slot));
    let votes = AgaveVotes { file, led_until, unknown_until };
    let is_same_process = stop.process == seal.process;
    let has_moved_on = stop.moved_on_at.is_some_and(|at| is_alpenglow || view.now.since(at) >= TOWER_WRITE_TIME);
    if is_same_process && has_moved_on && file.is_some() {
        Some(votes)
    } else if tip > stop.slot + UNKNOWN_VOTE_SLOTS {
        // agave has crashed, lost its file or is stuck, so the slots in which it can have voted are given up. Under
        // Tower BFT that is no protection, so a stuck agave must be stopped, and the chain must agree with the store.
        let has_stopped = match &view.agave {
            _ if is_same_process => is_alpenglow || has_moved_on,
            Ok(restarted) => !restarted.are_votes_landing(),
            Err(_) => true,
        };
        let unknown_until = is_alpenglow.then_some(tip);
        (has_stopped && quiet_for >= PAIR_TIP_AGE_MAX).then_some(AgaveVotes { unknown_until, ..votes })
    } else {
        // A cluster that needs this identity does not move on, and would wait forever for slots that are given up. The
        // file of an ended process may be stale, and under Tower BFT agave keeps its key until after its next vote.
        (is_same_process && is_alpenglow && file.is_some() && quiet_for >= QUIET_IN_HALT).then_some(votes)
    }
}

const STEPS_DOWN: &str = "waiting for agave's last vote";
/// Under Tower BFT another thread writes the file, and is given this time after the tip has moved.
const TOWER_WRITE_TIME: Duration = Duration::from_millis(300);
/// After this time, the pair's published tip is from after agave's last vote.
const PAIR_TIP_AGE_MAX: Duration = Duration::from_secs(5);
const QUIET_IN_HALT: Duration = Duration::from_secs(30);
/// The pair's published tip can be four seconds old, and votes to skip reach past the tip.
const UNKNOWN_VOTE_SLOTS: u64 = 32;
