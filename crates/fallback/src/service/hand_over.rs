//! Gives agave the identity under a seal, and again after agave has restarted.
//!
//! The store's votes are exported only until agave is first asked. From then on agave's own file is the vote history.

use {
    super::*,
    crate::objections::{check_agave, check_history, check_start},
    tandem_tower_storage::{AgaveVotes, Comparison, VoteFile},
};

impl Service {
    pub(super) fn hand_over(&mut self, io: &mut impl FallbackIo, view: &View, seal: &FallbackSeal) -> Outcome {
        self.outage = OutageTimer::default();
        let (agave, is_asked) = (view.agave.as_ref()?, view.directives.fallback.request.is_some());
        let next = |phase| Some(FallbackSeal { phase, process: Some(agave.process), ..seal.clone() });
        if agave.has_identity {
            if next(Phase::Voting).as_ref() != Some(seal) || is_asked {
                return self.store_seal(view, next(Phase::Voting), VOTING);
            }
            return check_start(agave).and_then(|()| waiting(VOTING, SLOW));
        }
        let is_same_process = seal.process == Some(agave.process);
        let has_stepped_down = match seal.phase {
            _ if is_asked => false,
            Phase::Silenced => return waiting(SILENCED, SLOW),
            Phase::Offered if is_same_process => io.read_file()?.and_then(|it| it.last_vote()) > seal.last_vote,
            Phase::Voting if self.silenced == seal.process => true,
            _ => is_same_process,
        };
        if has_stepped_down {
            if self.ask_agave(io).is_ok_and(|agave| agave.has_identity) {
                return waiting("agave has answered late", Duration::ZERO);
            }
            return self.store_seal(view, Some(FallbackSeal { phase: Phase::Silenced, ..seal.clone() }), SILENCED);
        } else if agave.shred_version != seal.shred_version {
            return Err(RESTARTED.into());
        }
        check_agave(agave, None)?;

        // agave's file has no leader slots, and a fenced owner may still finish those that it has claimed.
        let snapshot = &view.snapshot;
        if snapshot.window.is_some_and(|window| agave.confirmed < window.watermark) {
            return waiting("waiting until the pair's last leader slots have passed", FAST);
        } else if snapshot.votes.is_some_and(|votes| agave.confirmed < votes.closed) {
            return waiting("waiting until agave has reached the pair's root", FAST);
        } else if seal.process.is_some() && !is_same_process && !self.has_passed_earlier_run(agave, seal) {
            return waiting("waiting until the slots of agave's earlier run have passed", SLOW);
        }
        let kept = seal.process.map(|_| own_file(io, agave)).transpose()?;
        if !self.is_between_windows(agave, SWITCH_GAP_SLOTS, view.now) {
            return waiting(AWAITS_GAP, FAST);
        }
        let file = if let Some(file) = kept { file } else { self.export(io, view, seal)? };

        // This write fails if the seal has been lifted, and it ends the exports.
        let last_vote = file.last_vote().max(Some(agave.confirmed));
        let offered = next(Phase::Offered).map(|seal| FallbackSeal { last_vote, ..seal });
        if let Err(error) = self.store.update_fallback(snapshot, FallbackState { request: None, seal: offered }) {
            return written(Err(error), "");
        }
        if !self.may_switch_now(io)? {
            return waiting(AWAITS_GAP, FAST);
        }
        io.set_identity(agave.process, &file)?;
        waiting("agave was given the identity", Duration::ZERO)
    }

    /// Writes the sealed votes as agave's file. A file that is there already is merged first.
    fn export(&mut self, io: &mut impl FallbackIo, view: &View, seal: &FallbackSeal) -> Result<VoteFile, String> {
        let (snapshot, agave) = (&view.snapshot, view.agave.as_ref()?);
        assert!(snapshot.is_sealed, "votes are exported only when no machine can add one");
        let is_of_this_chain = |file: &VoteFile| {
            file.last_vote() <= Some(agave.tip + FILE_AHEAD_MAX)
                && matches!(file, VoteFile::History(_)) == snapshot.votes.is_some()
        };
        if let Some(found) = io.read_file().ok().flatten().filter(is_of_this_chain)
            && self.store.compare(snapshot, &found).map_err(|error| error.to_string())? == Comparison::Adds
        {
            let request = self.claim_request(io, view, "merge of a file in agave's ledger folder".into());
            let votes = AgaveVotes { file: Some(&found), led_until: 0, unknown_until: None };
            self.store.merge_from_agave(request, seal, votes).map_err(|error| error.to_string())?;
            return Err("agave's ledger folder had votes that the vote store lacked; they are merged now".into());
        }
        check_history(snapshot, agave)?;
        let file = self.store.vote_file(snapshot).map_err(|error| error.to_string())?;
        let file = file.ok_or("the stored tower is another identity's; run `validator pair return`")?;
        io.set_files_aside()?;
        io.write_file(&file).map(|()| file)
    }

    /// Returns true once a restarted agave can neither vote nor lead in a slot of its earlier run. agave does not sync
    /// its file, which may therefore lack the last votes after a power cut.
    fn has_passed_earlier_run(&mut self, agave: &AgaveStatus, seal: &FallbackSeal) -> bool {
        self.restarted.take_if(|(process, _)| *process != agave.process);
        let (_, first_tip) = *self.restarted.get_or_insert((agave.process, agave.tip));
        // An agave that calls itself healthy may still be replaying the outage before that run, where no vote lands.
        agave.confirmed > first_tip.max(seal.last_vote.unwrap_or(0)) + RESTART_SLOTS && !agave.are_votes_landing()
    }
}

/// Returns the file that agave has kept, unless the chain shows votes that it lacks and that still bind.
fn own_file(io: &mut impl FallbackIo, agave: &AgaveStatus) -> Result<VoteFile, String> {
    let remedy = "stop any other validator of this identity, and run `validator pair return`";
    let file = io.read_file()?.ok_or_else(|| format!("agave has lost its vote history file; {remedy}"))?;
    let may_bind = matches!(file, VoteFile::Tower(_)) || agave.are_votes_landing();
    if may_bind && file.last_vote() < agave.last_vote {
        return Err(format!("the chain has votes that agave's file lacks; {remedy}"));
    }
    Ok(file)
}

const RESTARTED: &str = "agave is on another chain than when the store was sealed; after a cluster restart, give it \
    the identity yourself with `agave-validator set-identity`";
const VOTING: &str = "agave has the identity until an operator brings it back";
const SILENCED: &str = "an operator has made agave step down, so nobody votes";
/// A file has no genesis hash, so one that is further ahead of the cluster counts as another chain's.
const FILE_AHEAD_MAX: u64 = 64;
/// A caught-up node trails by up to eight slots, and votes to skip reach up to two windows past the tip.
const RESTART_SLOTS: u64 = 16;
