//! Draws the faults of a Votor simulation before it starts.

use {crate::rng::Rng, std::time::Duration, tandem_types::MonoTime};

#[derive(Clone, Debug)]
pub struct Plan {
    pub faults: Vec<(MonoTime, Fault)>,
    /// The time at which all faults end.
    pub heals_at: MonoTime,
    pub loss_permille: u64,
    pub delay_max_ms: u64,
    /// The longest random delay that a leader adds to the production of its leader window.
    pub leader_delay_max_ms: u64,
    /// The chance in a thousand that the vote store refuses a write as if the node had lost the identity.
    pub refused_permille: u64,
    /// The validator that runs as two processes with separate vote histories, if any.
    pub twin: Option<usize>,
}

#[derive(Clone, Debug)]
pub enum Fault {
    /// The node's process crashes, and restarts after `lasts`.
    Crash { node: usize, lasts: Duration, record_is_lost: bool },
    /// The network is partitioned. `side` has each node's partition.
    Cut { side: Vec<u8>, lasts: Duration },
}

impl Plan {
    /// Draws random faults for validators with these stakes. Only one with under 20 % of the stake may equivocate.
    pub fn draw(rng: &mut Rng, stakes: &[u64]) -> Self {
        let heals_at = MonoTime::from_millis(rng.between(8_000, 25_000));
        let total: u64 = stakes.iter().sum();
        let light: Vec<usize> = (0..stakes.len()).filter(|voter| stakes[*voter] * 5 < total).collect();
        let twin = if light.is_empty() || rng.permille(400) { None } else { Some(rng.pick(&light)) };
        let nodes = stakes.len() + usize::from(twin.is_some());
        let mut faults = vec![];
        let moment = |rng: &mut Rng| MonoTime::from_millis(rng.below(heals_at.as_millis()));
        for _ in 0..rng.below(7) {
            let lasts = Duration::from_millis(rng.pick(&[50, 500, 3_000, 12_000]));
            let crash = Fault::Crash { node: rng.index(nodes), lasts, record_is_lost: rng.permille(150) };
            faults.push((moment(rng), crash));
        }
        for _ in 0..rng.below(3) {
            let lasts = Duration::from_millis(rng.between(300, 12_000));
            let side = (0..nodes).map(|_| u8::from(rng.permille(400))).collect();
            faults.push((moment(rng), Fault::Cut { side, lasts }));
        }
        Self {
            faults,
            heals_at,
            loss_permille: rng.pick(&[0, 5, 50, 250]),
            delay_max_ms: rng.pick(&[30, 120, 400, 1_500]),
            leader_delay_max_ms: rng.pick(&[0, 0, 300, 1_500]),
            refused_permille: rng.pick(&[0, 0, 5]),
            twin,
        }
    }
}
