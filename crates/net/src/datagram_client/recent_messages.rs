//! Keeps our latest Alpenglow votes and certificates, to resend them to each peer whose connection opens late.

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

    /// Returns up to `REPEATED_MAX` messages to resend on a new connection: our votes, then the newest certificates.
    /// Votes come first because only we can send them, while a peer gets certificates from every validator.
    pub fn to_repeat(&self, now: Instant) -> impl Iterator<Item = &Bytes> {
        let all = self.votes.iter().chain(self.certificates.iter().rev());
        all.filter(move |(at, _)| now < *at + REPEATED_FOR).map(|(_, message)| message).take(REPEATED_MAX)
    }
}

/// The greatest age of a message resent on a new connection. After 8 slots of 400 ms, a vote can earn no reward.
const REPEATED_FOR: Duration = Duration::from_millis(3_200);
/// The most messages resent on a new connection. It is below agave's burst limit of 50, so new messages fit too.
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
