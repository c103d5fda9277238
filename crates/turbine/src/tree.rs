//! Computes parents and children in the Turbine tree from positions in the shuffled cluster.
//!
//! ```text
//! fanout 2:              0
//!                1               2             1st layer
//!            3       5       4       6         2nd: node 1 sends to 3 and 5, node 2 to 4 and 6
//! ```
//! A neighbourhood has `fanout` nodes. Its k-th node sends to the k-th node of each neighbourhood below it
//! (turbine/src/cluster_nodes.rs:get_retransmit_peers).

/// Returns the positions of a node's children, ascending. Some may lie beyond the end of the cluster.
pub(crate) fn children(fanout: usize, place: usize) -> impl Iterator<Item = usize> {
    let offset = place.saturating_sub(1) % fanout;
    let anchor = place - offset;
    // The root sends to the whole first layer.
    let step = if place == 0 { 1 } else { fanout };
    (0..fanout).map(move |k| anchor * fanout + offset + 1 + k * step)
}

/// Returns the position of a node's parent, or `None` for the root, which gets shreds from the leader.
#[cfg(test)]
pub(crate) fn parent(fanout: usize, place: usize) -> Option<usize> {
    let above = place.checked_sub(1)?;
    let offset = above % fanout;
    let neighbourhood = above / fanout;
    let anchor = neighbourhood - neighbourhood.saturating_sub(1) % fanout;
    Some(if anchor == 0 { 0 } else { anchor + offset })
}

/// Returns whether this position has children among `count` nodes. If it has none, no later position has any.
pub(crate) fn has_children(fanout: usize, place: usize, count: usize) -> bool {
    children(fanout, place).next().is_some_and(|first| first < count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(fanout: usize, size: usize) -> Vec<Vec<usize>> {
        let within = |place| children(fanout, place).filter(|child| *child < size).collect();
        (0..size).map(within).filter(|children: &Vec<usize>| !children.is_empty()).collect()
    }

    /// The children of each position in the Turbine tree match those in agave's `test_get_retransmit_nodes`.
    #[test]
    fn published_trees() {
        let two = [
            vec![1, 2],
            vec![3, 5],
            vec![4, 6],
            vec![7, 9],
            vec![8, 10],
            vec![11, 13],
            vec![12, 14],
            vec![15, 17],
            vec![16, 18],
            vec![19],
        ];
        assert_eq!(sent(2, 20), two);
        let three = sent(3, 36);
        assert_eq!(three[..4], [vec![1, 2, 3], vec![4, 7, 10], vec![5, 8, 11], vec![6, 9, 12]]);
        assert_eq!(three[4..7], [vec![13, 16, 19], vec![14, 17, 20], vec![15, 18, 21]]);
    }

    #[test]
    fn everyone_has_one_parent_that_counts_it_a_child() {
        for (fanout, size) in [(1, 10), (2, 1347), (3, 1359), (7, 3000), (200, 3000)] {
            assert_eq!(parent(fanout, 0), None);
            let mut reached = vec![0; size];
            let parents = (0..size).take_while(|place| has_children(fanout, *place, size)).count();
            assert!((parents..size).all(|place| !has_children(fanout, place, size)));
            for place in 0..size {
                for child in children(fanout, place).take_while(|child| *child < size) {
                    reached[child] += 1;
                    assert_eq!(parent(fanout, child), Some(place), "fanout {fanout}");
                }
            }
            assert_eq!(reached[0], 0);
            assert!(reached[1..].iter().all(|count| *count == 1));
        }
    }
}
