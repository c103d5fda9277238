//! The block engine stage logs in while this machine owns the identity, verifies what the engine sends, and hands it
//! to the producer. It never waits for the engine, and no stage waits for it.

mod authority;

use {
    super::tpu::verify_each,
    crate::{
        leading::{EngineChoice, SessionFacts},
        priority::{NICENESS, step_back},
        stage::{Progress, Stage},
        topology::{BlockEngineOut, Shared, VerifiedBundle},
    },
    authority::SessionAuthority,
    std::{
        net::{IpAddr, SocketAddr},
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_admin::problem::ProblemKind,
    tandem_block_engine::{Client, ClientSetup, Connection, EngineError, Event, Session},
    tandem_entry::TOGETHER,
    tandem_env::{Seen, exit::Failure},
    tandem_identity::EngineKeys,
    tandem_producer::engine_login::{LoginAction, LoginGate},
    tandem_types::{Pubkey, Tick},
};

pub struct BlockEngineStage {
    shared: Shared,
    out: BlockEngineOut,
    keys: EngineKeys,
    allows_private_addresses: bool,
    client: Option<(Arc<EngineChoice>, Client)>,
    session: Option<Session>,
    gate: LoginGate,
    pauses: Seen,
    has_lowered_priority: bool,
}

impl BlockEngineStage {
    /// Creates the stage, which stays idle as long as no engine is configured.
    pub fn new(shared: Shared, out: BlockEngineOut, keys: EngineKeys, allows_private_addresses: bool) -> Self {
        let (client, session, gate, pauses, has_lowered_priority) = Default::default();
        Self { shared, out, keys, allows_private_addresses, client, session, gate, pauses, has_lowered_priority }
    }

    /// Starts, replaces or ends the client, as the operator has last chosen.
    fn follow_choice(&mut self, now: Tick) -> Result<(), Failure> {
        let leading = self.shared.leading.clone();
        let choice = leading.engine.load_full();
        if choice.as_ref() == self.client.as_ref().map(|(choice, _)| choice) {
            return Ok(());
        }
        self.gate.poll(now, None, None);
        self.log_out();
        (self.client, *leading.session()) = (None, SessionFacts::default());
        let Some(choice) = choice else { return Ok(()) };
        let (bell, allows_private) = (leading.bell.clone(), self.allows_private_addresses);
        let client = Client::start(ClientSetup {
            url: choice.url.clone(),
            chooses_region: choice.chooses_region,
            builder_percent_max: leading.builder_percent_max,
            allows_address: Box::new(move |address| is_allowed(address, allows_private)),
            wake: Box::new(move || bell.ring()),
        });
        let client = client.map_err(|error| Failure::failed(format!("starting the block engine client: {error}")))?;
        self.client = Some((choice, client));
        Ok(())
    }

    fn follow_ownership(&mut self) {
        let (leading, clock) = (&self.shared.leading, self.shared.clock);
        let Some((_, client)) = &self.client else { return };
        match (client.connection(), &mut *leading.session()) {
            (Connection::Opening, _) => {}
            (Connection::Open(region), facts) => facts.region = Some(region.to_string()),
            (Connection::Failed(error), facts) => (facts.region, facts.last_error) = (None, Some(error.to_string())),
        }
        let now = clock.now();
        if self.shared.views.pulse.slept(now, &mut self.pauses) {
            self.gate.process_paused(now);
        }
        // A login would end the session of the previous owner while it finishes its leader window.
        let has_turn = || self.shared.views.chain.load().processed.slot() >= leading.leads_after.load(Relaxed);
        let owner = leading.owner.load_full().filter(|owner| owner.1.valid() && has_turn());
        let write = leading.newest_write.load().as_deref().copied();
        match (self.gate.poll(now, owner.as_ref().map(|owner| owner.1.term()), write), owner) {
            (Some(LoginAction::LogIn), Some(owner)) => {
                let authority = SessionAuthority::new(self.shared.clone(), self.keys.clone(), owner, now);
                self.session = Some(client.log_in(Box::new(authority)));
            }
            (Some(_), _) => self.log_out(),
            (None, _) => {}
        }
    }

    fn log_out(&mut self) {
        if self.end_session() {
            tracing::info!("logged out of the block engine");
        }
        let problems = &self.shared.views.figures.problems;
        problems.clear(ProblemKind::BlockEngineDisconnected);
        problems.clear(ProblemKind::BuilderFeeTooHigh);
    }

    /// Returns whether the engine had accepted the session.
    fn end_session(&mut self) -> bool {
        self.session = None;
        let mut facts = self.shared.leading.session();
        facts.shred_receiver = None;
        facts.builder.take().is_some()
    }

    fn handle(&mut self, event: Event) {
        let views = self.shared.views.clone();
        match event {
            Event::Accepted { builder, shred_receiver } => {
                let mut facts = self.shared.leading.session();
                (facts.shred_receiver, facts.last_error) = (shred_receiver, None);
                let is_new = facts.builder.replace(builder).is_none();
                drop(facts);
                if is_new {
                    tracing::info!(builder = %builder.account, percent = builder.percent, "logged in to the block engine");
                    views.counters.add("block_engine_logins", 1);
                }
                views.figures.problems.clear(ProblemKind::BlockEngineDisconnected);
                views.figures.problems.clear(ProblemKind::BuilderFeeTooHigh);
            }
            Event::Packets(packets) => self.take_packets(&packets),
            Event::Bundles(bundles) => self.take_bundles(&bundles),
            Event::Ended(error) => {
                self.gate.session_ended(self.shared.clock.now());
                let was_accepted = self.end_session();
                views.counters.add("block_engine_sessions_failed", 1);
                let before = self.shared.leading.session().last_error.replace(error.to_string());
                if let EngineError::FeeTooHigh { .. } = error {
                    let remedy = "raise --block-builder-max-commission, or use another engine".to_owned();
                    views.figures.problems.raise(ProblemKind::BuilderFeeTooHigh, error.to_string(), remedy);
                } else if was_accepted || before != Some(error.to_string()) {
                    tracing::warn!("the block engine session has ended: {error}");
                }
            }
        }
    }

    fn take_packets(&self, packets: &[Vec<u8>]) {
        let (counters, mut taken) = (&self.shared.views.counters, 0);
        for packets in packets.chunks(TOGETHER) {
            for verified in
                verify_each(&Vec::from_iter(packets.iter().map(Vec::as_slice)), |_, _| true).into_iter().flatten()
            {
                taken += 1;
                self.out.transactions.offer(verified);
            }
        }
        counters.add("block_engine_packets", packets.len() as u64);
        counters.add("block_engine_packets_refused", packets.len() as u64 - taken);
    }

    fn take_bundles(&self, bundles: &[Vec<Vec<u8>>]) {
        let is_near = self.shared.leading.owner.load().as_ref().is_some_and(|owner| self.leads_soon(&owner.0));
        for packets in bundles {
            let refusal = match is_near.then(|| verify_bundle(packets)) {
                None => "not_leader",
                Some(None) => "invalid",
                Some(Some(bundle)) => match self.out.bundles.offer(bundle) {
                    true => continue,
                    false => "queue_full",
                },
            };
            self.shared.views.figures.scheduler.bundles.add(refusal);
        }
    }

    fn leads_soon(&self, identity: &Pubkey) -> bool {
        let bank = self.shared.views.chain.load().processed.clone();
        (1..=BUNDLE_SLOTS_AHEAD)
            .filter_map(|ahead| bank.leader_at(bank.slot() + ahead))
            .any(|it| it.identity == *identity)
    }
}

impl Stage for BlockEngineStage {
    fn step(&mut self, now: Tick) -> Result<Progress, Failure> {
        if !std::mem::replace(&mut self.has_lowered_priority, true) {
            // A flood from an engine must take nothing from votes and blocks.
            step_back(NICENESS, "the block engine stage");
        }
        self.follow_choice(now)?;
        self.follow_ownership();
        let Some(session) = &mut self.session else { return Ok(Progress::Idle(None)) };
        let Some(event) = session.next_event() else { return Ok(Progress::Idle(Some(now + CHECK_PERMIT_EVERY))) };
        self.handle(event);
        Ok(Progress::Busy)
    }

    fn stop(&mut self) {
        (self.session, self.client) = (None, None);
    }
}

/// Returns a bundle of one to five distinct transactions that are all well formed and signed.
fn verify_bundle(packets: &[Vec<u8>]) -> Option<VerifiedBundle> {
    if !(1..=BUNDLE_TRANSACTIONS_MAX).contains(&packets.len()) {
        return None;
    }
    let verified = verify_each(&Vec::from_iter(packets.iter().map(Vec::as_slice)), |_, _| true);
    let verified: Vec<_> = verified.into_iter().collect::<Option<_>>()?;
    let is_repeated =
        |at: usize| verified[..at].iter().any(|earlier| earlier.message_hash == verified[at].message_hash);
    (!(0..verified.len()).any(is_repeated)).then_some(VerifiedBundle(verified))
}

/// Returns whether the node may connect or send shreds to an address that an engine has named.
fn is_allowed(address: SocketAddr, allows_private: bool) -> bool {
    let (is_private, is_link_local) = match address.ip().to_canonical() {
        IpAddr::V4(ip) => (ip.is_private() || ip.is_loopback(), ip.is_link_local() || ip.is_broadcast()),
        IpAddr::V6(ip) => (ip.is_unique_local() || ip.is_loopback(), ip.is_unicast_link_local()),
    };
    let is_host = !address.ip().to_canonical().is_unspecified() && !address.ip().is_multicast() && address.port() != 0;
    is_host && !is_link_local && (allows_private || !is_private)
}

const BUNDLE_TRANSACTIONS_MAX: usize = 5;
/// Bundles are taken if one of so many slots after the newest block is ours.
const BUNDLE_SLOTS_AHEAD: u64 = 12;
/// The stage polls the signing permit this often, because it gets no message when the identity's keys are locked.
const CHECK_PERMIT_EVERY: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use {super::*, crate::stages::testing::leader, tandem_types::Hash};

    #[test]
    fn a_bundle_with_any_fault_is_dropped_whole() {
        let transfer = |lamports| {
            let transfer =
                solana_system_transaction::transfer(&leader(), &Pubkey::default(), lamports, Hash::default());
            wincode::serialize(&tandem_types::VersionedTransaction::from(transfer)).expect("bytes")
        };
        let good: Vec<Vec<u8>> = (1..=6).map(transfer).collect();
        assert_eq!(verify_bundle(&good[..5]).map(|bundle| bundle.0.len()), Some(5));
        let mut forged = transfer(7);
        forged[10] ^= 1;
        let with = |last: Vec<u8>| [&good[..2], &[last]].concat();
        for bad in [vec![], good.clone(), with(transfer(1)), with(forged), with(vec![]), with(vec![0; 5_000])] {
            assert!(verify_bundle(&bad).is_none());
        }
    }

    #[test]
    fn an_engine_cannot_name_the_operators_own_network() {
        let allowed = |text: &str| [false, true].map(|private| is_allowed(text.parse().expect("an address"), private));
        assert_eq!(allowed("203.0.113.7:1002"), [true, true]);
        for private in ["127.0.0.1:2379", "10.0.0.1:80", "[::ffff:192.168.0.1]:80", "[fd00::1]:80"] {
            assert_eq!(allowed(private), [false, true], "{private}");
        }
        for never in ["169.254.0.9:80", "0.0.0.0:80", "224.0.0.1:80", "203.0.113.7:0"] {
            assert_eq!(allowed(never), [false, false], "{never}");
        }
    }
}
