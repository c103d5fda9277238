//! Measures what the signer process adds to a vote, an FEC set and a batch of repair requests.
//!
//! Each request goes to a signer in this process and to a child in turn. A pause before it lets the threads sleep.

use {
    std::{
        error::Error,
        thread,
        time::{Duration, Instant},
    },
    tandem_bls::Vote,
    tandem_signer::{CHILD_ARGUMENTS, Payload, Request, Signers, run_child},
    tandem_types::{Hash, Keypair, Slot},
    tandem_wire::NodePayload,
};

const ROUNDS: usize = 1_000;

fn main() -> Result<(), Box<dyn Error>> {
    if std::env::args().skip(1).eq(CHILD_ARGUMENTS) {
        return Ok(run_child()?);
    }
    let shred_version = 1;
    compare("a vote", |slot| Payload::Vote { vote: Vote::Skip { slot }, shred_version })?;
    compare("an FEC set", |slot| Payload::FecSet { slot, set: 0, root: Hash::default(), shred_version })?;
    let request = NodePayload::RepairRequest([&[8][..], &[0; 95]].concat());
    compare("64 repair requests", |_| Payload::Node(vec![request.clone(); 64]))
}

fn compare(name: &str, payload_of: impl Fn(Slot) -> Payload<'static>) -> Result<(), Box<dyn Error>> {
    let load =
        |signers: Signers| signers.load_text("", Keypair::new().to_base58_string().as_bytes()).map_err(|it| it.what);
    let mut sides = [load(Signers::in_process())?, load(Signers::with_child()?)?].map(|key| (key, Vec::new()));
    for slot in 0..ROUNDS as Slot {
        for (key, times) in &mut sides {
            let payload = payload_of(slot);
            if let Payload::Vote { vote, shred_version } = payload {
                key.signer().call(&Request::PrepareVotes { votes: vec![vote], shred_version })?;
            }
            thread::sleep(Duration::from_millis(1));
            let began = Instant::now();
            key.sign_payload_as::<Vec<u8>>(payload)?;
            times.push(began.elapsed().as_secs_f64() * 1e6);
        }
    }
    sides.iter_mut().for_each(|(_, times)| times.sort_by(f64::total_cmp));
    for percent in [50, 90, 99] {
        let [inside, child] = sides.each_ref().map(|(_, times)| times[ROUNDS * percent / 100]);
        println!(
            "{name}, p{percent}: {inside:.0} µs in this process, {child:.0} µs in the signer, {:+.0} µs",
            child - inside
        );
    }
    Ok(())
}
