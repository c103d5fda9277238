//! Keeps the latest messages, which are repeated to each peer whose connection opens late.

use {
    bytes::Bytes,
    std::{
        collections::VecDeque,
        time::{Duration, Instant},
    },
};

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Vote,
    Certificate,
}

#[derive(Default)]
pub(super) struct RecentMessages {
    votes: VecDeque<(Instant, Bytes)>,
    certificates: VecDeque<(Instant, Bytes)>,
}

impl RecentMessages {
    /// Keeps `message`, and drops the oldest one of its kind if there are too many.
    pub fn add(&mut self, now: Instant, kind: Kind, message: Bytes) {
        let queue = match kind {
            Kind::Vote => &mut self.votes,
            Kind::Certificate => &mut self.certificates,
        };
        if queue.len() == REPEATED_MAX {
            queue.pop_front();
        }
        queue.push_back((now, message));
    }

    /// Returns the votes, then as many of the newest certificates as still fit. Only this node can send its votes,
    /// while every validator sends the certificates.
    pub fn to_repeat(&self, now: Instant) -> impl Iterator<Item = &Bytes> {
        let all = self.votes.iter().chain(self.certificates.iter().rev());
        all.filter(move |(at, _)| now < *at + REPEATED_FOR).map(|(_, message)| message).take(REPEATED_MAX)
    }
}

/// How long messages are resent on new connections: the 8 slots until a vote is rewarded, at the longest slot time.
const REPEATED_FOR: Duration = Duration::from_millis(3_200);
/// The most messages resent on a new connection. agave accepts a burst of 50, and new messages need some of that.
pub(super) const REPEATED_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_do_not_displace_votes_and_the_burst_is_limited() {
        let (start, mut recent) = (Instant::now(), RecentMessages::default());
        recent.add(start, Kind::Vote, vec![200].into());
        let later = start + Duration::from_secs(1);
        (0..100).for_each(|number| recent.add(later, Kind::Certificate, vec![number].into()));
        let repeated = |now| recent.to_repeat(now).map(|message| message[0]).collect::<Vec<u8>>();
        assert_eq!(repeated(later)[..3], [200, 99, 98]);
        assert_eq!(repeated(later).len(), REPEATED_MAX);
        assert!(!repeated(start + REPEATED_FOR).contains(&200));
        assert!(repeated(later + REPEATED_FOR).is_empty());
    }
}
