//! Sends our contact info directly to the nodes that matter most after a change of identity.
//!
//! agave drops a contact info whose identity and address have not answered a ping, and pings them. The contact info
//! is therefore sent again right after each pong, and a few more times in case a packet is lost.

use {
    super::{Gossip, Step},
    std::{cmp::Reverse, collections::BTreeSet, net::SocketAddr, time::Duration},
    tandem_types::{MonoTime, Pubkey},
};

#[derive(Default)]
pub(super) struct Announcement {
    /// The addresses to which we sent our contact info after an identity change, and that have not pinged us since. We
    /// resend it only after an address's first ping, so that forged pings cannot make us send more.
    not_pinged: BTreeSet<SocketAddr>,
    repeats: BTreeSet<(MonoTime, SocketAddr)>,
}

impl Announcement {
    /// Returns when our contact info is next due to be sent again.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        self.repeats.first().map(|(at, _)| *at)
    }

    /// Schedules our contact info to be sent again to a node whose ping we have just answered.
    pub fn answered_ping(&mut self, now: MonoTime, from: SocketAddr) {
        if self.not_pinged.remove(&from) {
            self.repeats.extend(AFTER_PONG.map(|delay| (now + delay, from)));
        }
    }
}

impl Gossip {
    /// Sends our contact info to `leaders`, then to the most staked nodes. It does nothing if we are unstaked.
    pub(super) fn handle_announce(&mut self, step: &mut Step, leaders: &[Pubkey]) {
        self.announcement = Announcement::default();
        if self.stakes.get(&self.me.pubkey).is_none_or(|stake| *stake == 0) {
            return;
        }
        let mut staked: Vec<_> = self.stakes.iter().map(|(node, stake)| (Reverse(*stake), *node)).collect();
        staked.sort_unstable();
        let nodes = leaders.iter().chain(staked.iter().map(|(_, node)| node));
        let addresses = nodes.filter_map(|node| self.table.contact(node)?.gossip());
        let mut chosen = BTreeSet::new();
        let addresses = addresses.filter(|addr| self.is_sendable(addr) && Some(*addr) != self.me.gossip());
        for addr in addresses.filter(|addr| chosen.insert(*addr)).take(NODES_MAX) {
            self.send_contact(step, addr);
        }
        let repeats = chosen.iter().flat_map(|addr| REPEATS.map(|delay| (step.now + delay, *addr))).collect();
        self.announcement = Announcement { not_pinged: chosen, repeats };
    }

    pub(super) fn repeat_announcement(&mut self, step: &mut Step) {
        while self.announcement.next_deadline().is_some_and(|at| at <= step.now)
            && let Some((_, addr)) = self.announcement.repeats.pop_first()
        {
            self.send_contact(step, addr);
        }
    }
}

/// The most nodes that get our contact info directly after an identity change. The others learn it from them.
const NODES_MAX: usize = 200;
/// The delays after answering a peer's ping at which we push our contact info to it again. A push sent with the pong
/// could be dropped as unverified, because agave handles the pushes in a batch of packets before the pongs.
const AFTER_PONG: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(30)];
const REPEATS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(600)];
