//! Sorts votes in the order in which the vote store recorded them: by term (one claim of the identity), then revision.
//!
//! Terms of different vote stores are not comparable, so if an operator has switched stores, terms are ordered by the
//! send time of their first vote. The terms of one store still keep their order.

use {super::ReleasedVote, std::collections::BTreeMap};

/// Sorts votes as the vote store recorded them. If that is unknown for any vote, sorts by send time and returns false.
pub fn by_position(votes: &mut [ReleasedVote]) -> bool {
    let mut begins: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    for vote in votes.iter() {
        let Some(at) = vote.position else {
            // The sort is stable, so one machine's votes with equal times keep their order.
            votes.sort_by_key(|vote| vote.unix_nanos);
            return false;
        };
        let begin = begins.entry((at.store, at.term)).or_insert(vote.unix_nanos);
        *begin = vote.unix_nanos.min(*begin);
    }
    let mut before = None;
    for ((store, _), begin) in &mut begins {
        if let Some((_, earlier)) = before.filter(|(same, _): &(u64, u64)| same == store) {
            *begin = earlier.max(*begin);
        }
        before = Some((*store, *begin));
    }
    votes.sort_by_key(|vote| {
        let at = vote.position.map_or((0, 0, 0), |at| (at.store, at.term, at.revision));
        (begins.get(&(at.0, at.1)).copied(), at)
    });
    true
}
