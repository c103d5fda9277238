//! Checks that the identity votes again after a safety simulation's faults, with an operator's help if necessary.

use {
    crate::{
        event::{Event, NodeEvent},
        messages::RECORDS,
        node::{Host, ROOT_STALE},
        profile::Weight,
        time::{SECOND, Time},
        world::World,
    },
    tandem_role::event::RoleState,
    tandem_types::Slot,
};

impl World {
    /// Returns whether the cluster's root has stood still for so long that no node counts as caught up.
    pub fn is_root_stale(&mut self) -> bool {
        let rooted = self.rooted_slot();
        if rooted > self.rooted.0 {
            self.rooted = (rooted, self.now);
        }
        self.now - self.rooted.1 > ROOT_STALE
    }

    /// Checks every second after the faults whether our validator votes again, and runs operator commands if not.
    pub fn monitor(&mut self) {
        self.after(SECOND, Event::Monitor);
        let since = self.now - self.healed_at.unwrap_or(self.now);
        // While the cluster's own lockouts keep it from rooting, no node may take over (`root_advancing`).
        if self.is_root_stale() && self.profile.weight != Weight::Needed {
            self.sound_since = self.now;
        }
        let active = |host: &Host| {
            host.process.as_ref().is_some_and(|process| process.role.machine().role() == RoleState::Active)
        };
        // If the other validators ignore their lockouts, ours may rightly block us for long or forever.
        let (tip, bound) = (self.tip_slot(), self.bound_until());
        if bound > tip + BOUND_FOR_GOOD {
            self.count("bound for good");
            self.done = true;
            return;
        }
        if bound >= tip || self.is_quorum_lost {
            self.sound_since = self.now;
        }
        let voting = self.oracle.released_votes() >= self.votes_at_heal + 3;
        let owner = self.oracle.owner();
        let impostor = |host: &Host| active(host) && host.process.as_ref().map(|process| process.instance) != owner;
        // This is the vote account's final identity.
        let named = self.chain.account.identity(Slot::MAX);
        let is_gossiping = |host: &Host| {
            active(host) && host.process.as_ref().and_then(|process| process.role.machine().identity()) == Some(named)
        };
        if voting && self.hosts.iter().any(is_gossiping) && !self.hosts.iter().any(impostor) {
            self.count("live after the faults");
            self.done = true;
            return;
        }
        self.recover();
        self.add_voters();
        let live_within = match self.alpenglow {
            Some(_) => LIVE_WITHIN_UNDER_ALPENGLOW + self.profile.loss_hold(),
            None => LIVE_WITHIN + self.profile.loss_hold(),
        };
        if since >= UNSOUND_MAX + self.profile.loss_hold() && self.now - self.sound_since < live_within {
            self.count("clusters that never settled");
            self.done = true;
            return;
        }
        if self.now - self.sound_since >= live_within && self.needs_restart() {
            self.count("clusters that need a restart");
            self.done = true;
            return;
        }
        if self.now - self.sound_since >= live_within {
            let roles: Vec<String> = self.hosts.iter().map(describe).collect();
            self.oracle.violate(
                "liveness",
                format!("nobody votes {} s after the faults: {}", since / SECOND, roles.join("; ")),
            );
            return;
        }
        // The operator tries the machines in turn, while none of them is taking over.
        let idle = |host: &Host| {
            host.process.as_ref().is_none_or(|process| process.role.machine().role() == RoleState::Standby)
        };
        if since >= 6 * SECOND && self.hosts.iter().all(idle) && (since / SECOND).is_multiple_of(3) {
            let node = (since / SECOND / 3) as usize % self.hosts.len();
            self.node_after(0, node, NodeEvent::SetIdentity { contested: true, require_tower: false });
        }
    }
}

fn describe(host: &Host) -> String {
    match &host.process {
        None => format!("{} is down", host.spec.config.host),
        Some(process) => format!(
            "{} {} {:?} {:?} {:?}",
            host.spec.config.host,
            process.role.machine().role(),
            process.lanes[RECORDS].state,
            process.vote.voter().view().role,
            process.role.chain_status()
        ),
    }
}

/// The time after the last fault within which our validator must vote again under Tower BFT. It allows for a lockout of
/// 2^8 slots (102 s) after eight votes on a dead fork, as in seed 647. It also allows for two takeovers that each wait
/// 64 slots (26 s) because no tower is stored, where the first gives up after another 30 s, as in seed 715.
const LIVE_WITHIN: Time = 150 * SECOND;
/// The time after the faults within which the identity must vote under Alpenglow, which has no lockouts.
const LIVE_WITHIN_UNDER_ALPENGLOW: Time = 60 * SECOND;
/// The lockout, in slots, beyond which our validator is not expected to vote again before the simulation ends.
const BOUND_FOR_GOOD: Slot = 1_000;
/// The time after which a simulation is abandoned if the cluster itself has not recovered.
const UNSOUND_MAX: Time = 900 * SECOND;
