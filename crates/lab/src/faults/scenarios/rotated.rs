//! The scenarios in which `vote-update-validator` gives the vote account a new identity (under Alpenglow, at an epoch
//! boundary). The new identity inherits the vote history, and the vote store rejects the old one's writes.

use {
    crate::{
        faults::{
            lab::{CATCH_UP, END, Lab},
            round::Round,
            setup::SHORT_EPOCH_SLOTS,
        },
        harness::{
            ACTIVE,
            cluster::{PRIMARY, SECONDARY, VOTER_A},
            send,
        },
        interrupt,
    },
    rustix::process::Signal,
    solana_transaction::Transaction,
    solana_vote_interface::instruction::update_validator_identity,
    std::time::Instant,
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
    tandem_status::NodeStatus,
    tandem_types::{Keypair, Pubkey, Signer},
};

const NEW: &str = "rotated-identity";
/// How many slots before the new identity's first epoch the scenario continues, so it can pause the old voter in time.
const BEFORE_SLOTS: u64 = 6;
/// The balance from which the new identity pays its vote fees.
const LAMPORTS: u64 = 5_000_000_000;

/// Changes the vote account's identity, and pauses the primary until the secondary votes. The primary must then exit.
pub fn asleep(lab: &mut Lab) -> Result<Round, Failure> {
    let new = rotate(lab)?;
    wait_until_due(lab)?;
    lab.cluster.signal(PRIMARY, Signal::STOP);
    let since = unix_nanos();
    let ms = take_over(lab)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    lab.cluster.signal(PRIMARY, Signal::CONT);
    lab.cluster.gone(PRIMARY, &[Status::Fenced], END)?;
    let why = format!("its vote account belongs to identity {new} now");
    if !lab.has_logged(PRIMARY, &why) {
        return Err(Failure::failed(format!("the old identity's machine does not say: {why}")));
    }
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    lab.round(since, SECONDARY, ms)
}

/// Changes the vote account's identity while the primary runs. It must exit, and the secondary vote with the new key.
pub fn awake(lab: &mut Lab) -> Result<Round, Failure> {
    rotate(lab)?;
    wait_until_due(lab)?;
    let since = unix_nanos();
    let ms = take_over(lab)?;
    lab.cluster.gone(PRIMARY, &[Status::Fenced, Status::Refused], END)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    lab.round(since, SECONDARY, ms)
}

/// Moves the vote account to a new identity, and returns that. The old identity signs as the authorized withdrawer.
fn rotate(lab: &mut Lab) -> Result<Pubkey, Failure> {
    let path = lab.cluster.keys.join(format!("{NEW}.json"));
    tandem_identity::write_keypair_file(&Keypair::new(), &path).map_err(Failure::failed)?;
    let (old, new) = (lab.key("validator-keypair")?, lab.key(NEW)?);
    let account = lab.cluster.vote_account;
    lab.rotated.push(new.pubkey());
    send(&lab.cluster.rpc(VOTER_A), |hash| solana_system_transaction::transfer(&old, &new.pubkey(), LAMPORTS, hash))?;
    send(&lab.cluster.rpc(VOTER_A), |hash| {
        let change = update_validator_identity(&account, &old.pubkey(), &new.pubkey());
        Transaction::new_signed_with_payer(&[change], Some(&old.pubkey()), &[&old, &new], hash)
    })?;
    Ok(new.pubkey())
}

/// Waits until a few slots before the epoch in which the new identity takes effect, under Alpenglow.
fn wait_until_due(lab: &mut Lab) -> Result<(), Failure> {
    if !lab.is_alpenglow {
        return Ok(());
    }
    let due = |status: &NodeStatus| {
        let next = status.standing.as_ref()?.next_identity.as_ref()?;
        Some(next.from_epoch * SHORT_EPOCH_SLOTS - BEFORE_SLOTS)
    };
    lab.cluster.wait_for(SECONDARY, "know when the identity changes", CATCH_UP, |status| due(status).is_some())?;
    let due = due(&lab.cluster.status(SECONDARY)?).ok_or_else(|| Failure::failed("the change was taken back"))?;
    if lab.cluster.set_identity(SECONDARY, NEW, &[]).is_ok() {
        return Err(Failure::failed("took over as an identity whose votes do not count yet"));
    }
    lab.cluster.wait_for(SECONDARY, "come to the end of the epoch", CATCH_UP, |status| status.tip >= due)?;
    lab.wait_vote(PRIMARY, CATCH_UP)
}

/// Runs `set-identity` with the new key on the secondary until it succeeds. Returns the handover's duration in ms.
fn take_over(lab: &Lab) -> Result<f64, Failure> {
    let started = Instant::now();
    loop {
        match lab.cluster.set_identity(SECONDARY, NEW, &[]) {
            Ok(report) if report.role == ACTIVE => return Ok(report.ms),
            Ok(report) => return Err(Failure::failed(format!("took over, but is {}", report.role))),
            Err(failure) if started.elapsed() > CATCH_UP => return Err(failure),
            Err(_) => interrupt::pause(std::time::Duration::from_millis(500))?,
        }
    }
}
