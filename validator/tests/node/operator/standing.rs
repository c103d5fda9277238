//! Who is left out of an epoch of Alpenglow is told before, while it can be mended.

use {
    super::*, tandem_genesis::Genesis, tandem_identity::read_keypair_file, tandem_lab::harness::status,
    tandem_types::Signer,
};

const SLOTS_PER_EPOCH: u64 = 64;
/// One and a half admission tickets, at their price without the gates that shorten slots.
const TICKET_AND_A_HALF: u64 = 2_400_000_000;
/// In a vote account of the fourth layout: behind its version, four addresses, two commissions and a sum.
const BLS_KEY_AT: usize = 4 + 4 * 32 + 2 * 2 + 8;

#[test]
fn an_account_that_cannot_pay_its_next_ticket_is_told_epochs_ahead() {
    let bench = bench();
    bench.make_genesis("ledger", &format!("--slots-per-epoch {SLOTS_PER_EPOCH}"));
    let vote_account = read_keypair_file(&bench.path("v.json")).unwrap().pubkey();
    let mut config = Genesis::load(&bench.path("ledger")).unwrap().config;
    let account = config.accounts.get_mut(&vote_account).unwrap();
    account.lamports = rent_of(account.data.len()) + TICKET_AND_A_HALF;
    Genesis::new(config).unwrap().write(&bench.path("ledger")).unwrap();

    let mut node = bench.start("");
    let standing = || bench.status().and_then(|status| status.standing);
    node.wait_until("it knows how it stands", || standing().is_some());
    assert!(standing().unwrap().counts, "{:?}", standing());
    node.wait_until("the next epoch has taken a ticket", || standing().is_some_and(|now| now.uncounted_from.is_some()));
    let now = standing().unwrap();
    assert!(now.counts && now.uncounted_from > Some(now.epoch), "{now:?}");
    // And each vote was counted so far.
    assert!(now.recent.in_certificate > 10 && now.recent.lost == 0, "{now:?}");
    assert!(now.remedy.unwrap().contains(&format!("solana transfer {vote_account} 0.8")), "half a ticket is missing");
    assert!(bench.text("monitor -l @ledger --once").contains("VOTES DO NOT COUNT from epoch"));
    let told = bench.fails("doctor -l @ledger", 1, &[]);
    assert!(told.contains("FAIL  votes count") && told.contains("solana transfer"), "{told}");
}

#[test]
fn an_account_without_a_bls_key_is_told_how_it_gets_one() {
    let bench = bench();
    bench.make_genesis(
        "ledger",
        "--bootstrap-validator @old.json @old-v.json @old-s.json \
         --bootstrap-validator-stake-lamports 9000000000000 --bootstrap-validator-stake-lamports 1000000000000",
    );
    let vote_account = read_keypair_file(&bench.path("old-v.json")).unwrap().pubkey();
    let mut config = Genesis::load(&bench.path("ledger")).unwrap().config;
    let data = &mut config.accounts.get_mut(&vote_account).unwrap().data;
    // As the old instruction makes it: what follows the key moves up.
    assert_eq!(data[BLS_KEY_AT], 1);
    data[BLS_KEY_AT..][..49].fill(0);
    data[BLS_KEY_AT..].rotate_left(48);
    let genesis = Genesis::new(config).unwrap();
    fs::create_dir(bench.path("old")).unwrap();
    ["ledger", "old"].into_iter().for_each(|ledger| genesis.write(&bench.path(ledger)).unwrap());

    let _cluster = bench.start(&format!("--gossip-port {}", bench.port(31)));
    let flags = format!(
        "-l @old -i @old.json --vote-account @old-v.json --no-snapshot-fetch --entrypoint 127.0.0.1:{} --dynamic-port-range {}-{}",
        bench.port(31),
        bench.port(50),
        bench.port(80)
    );
    let mut node = bench.spawn("old.log", bench.validator(&flags));
    node.wait_until("it follows", || status(&bench.path("old")).is_ok_and(|status| status.root > 16));
    let told = bench.fails("doctor -l @old", 1, &[]);
    assert!(told.contains("has no BLS key") && told.contains("solana vote-authorize-voter-checked"), "{told}");
}

/// In the development genesis.
fn rent_of(bytes: usize) -> u64 {
    (128 + bytes as u64) * 6_960
}
