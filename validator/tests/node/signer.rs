//! Tests that the validator's memory has no secret, and that its signer refuses what a break-in would ask for.

use {
    crate::VALIDATOR,
    serde_json::json,
    std::{fs, os::unix::fs::FileExt},
    tandem_admin::client::AdminClient,
    tandem_bls::Vote,
    tandem_env::exit::Failure,
    tandem_lab::{
        block_engine::tip_programs,
        harness::{ClusterSpec, Slots, Stake},
    },
    tandem_signer::{Denial, Payload, Request, SignerClient, TipRule},
    tandem_tips::{BuilderFee, Crank, PaymentState, TipConfig, TipPrograms},
    tandem_types::{Hash, Keypair, Signer},
    tandem_wire::NodePayload,
};

/// Returns parts of a secret in each form: bytes, text, the expanded key, and the seed of the BLS key.
fn traces_of(key: &Keypair) -> Vec<Vec<u8>> {
    use sha2::Digest;
    let seed = &key.to_bytes()[..32];
    let (text, bls_seed) = (json!(seed).to_string(), key.sign_message(b"bls-key-derive-alpenglow"));
    let expanded = sha2::Sha512::digest(seed);
    let parts = seed.chunks(16).chain(text.as_bytes().chunks_exact(32)).chain([&expanded[32..], bls_seed.as_ref()]);
    parts.map(Vec::from).collect()
}

/// Counts the places in a process's writable memory that have one of `traces`.
fn count_in_memory(pid: u32, traces: &[Vec<u8>]) -> usize {
    let (memory, mut count) = (fs::File::open(format!("/proc/{pid}/mem")).unwrap(), 0);
    for line in fs::read_to_string(format!("/proc/{pid}/maps")).unwrap().lines().filter(|it| it.contains(" rw")) {
        let mut ends = line.split(['-', ' ']).map(|word| u64::from_str_radix(word, 16).unwrap());
        let (start, end) = (ends.next().unwrap(), ends.next().unwrap());
        let mut bytes = vec![0; (end - start) as usize];
        // A mapping can vanish meanwhile.
        let _ = memory.read_exact_at(&mut bytes, start);
        // SAFETY: both pointers come with the lengths of their slices.
        let find =
            |it: &Vec<u8>| unsafe { libc::memmem(bytes.as_ptr().cast(), bytes.len(), it.as_ptr().cast(), it.len()) };
        count += traces.iter().filter(|trace| !find(trace).is_null()).count();
    }
    count
}

#[test]
fn no_secret_stays_in_the_validators_memory() -> Result<(), Failure> {
    let mut cluster = ClusterSpec::new(VALIDATOR).voter("a", Stake::percent(100)).start()?;
    let names = ["a-identity", "a-vote", "unstaked", "by-bytes", "by-path"];
    let traces = names.map(|name| traces_of(&cluster.keypair(name).unwrap())).concat();
    let pid = cluster.node("a").process.as_ref().unwrap().pid();
    assert!(count_in_memory(pid, &traces_of(&cluster.keypair("faucet")?)) > 0, "the search finds a faucet's key");
    assert_eq!(count_in_memory(pid, &traces), 0, "after the start");
    let mut admin = AdminClient::connect(&cluster.node("a").ledger)?;
    admin.call::<()>("addAuthorizedVoter", json!([cluster.key_path("by-path")]))?;
    for line in ["authorized-voter add @by-bytes.json", "set-identity @unstaked.json", "set-identity @a-identity.json"]
    {
        cluster.until(line, |cluster| cluster.text("a", line).map(Some))?;
        assert_eq!(count_in_memory(pid, &traces), 0, "after {line}");
    }
    cluster.wait_for_counted_vote("a", Slots(200))?;
    let report = String::from_utf8(cluster.run("a", "doctor")?.stdout).unwrap();
    assert!(
        report.contains("runs in a process of its own") && report.contains("is one of the validator's keys"),
        "{report}"
    );
    cluster.finish()
}

#[test]
fn the_signer_refuses_a_transfer_a_foreign_crank_a_contradiction_and_free_bytes() -> Result<(), Failure> {
    let (signer, keypair) = (SignerClient::spawn(VALIDATOR.as_ref()).unwrap(), Keypair::new());
    let (identity, thief) = (signer.add_key("", keypair.to_base58_string().as_bytes())?, Keypair::new().pubkey());
    let ask = |payload: Payload<'_>| signer.call(&Request::Sign(identity, payload)).err();
    let (hash, shred_version) = (Hash::default(), 1);

    let transfer = solana_system_transaction::transfer(&keypair, &thief, 1, hash).message.serialize();
    for bytes in [&transfer[..], b"bls-key-derive-alpenglow", &[7; 32], b""] {
        let to_peers =
            [NodePayload::CrdsData, NodePayload::RepairRequest].map(|it| Payload::Node(vec![it(bytes.into())]));
        for payload in [Payload::TowerFile(bytes), Payload::VoteHistoryFile(bytes), Payload::Handshake(bytes)]
            .into_iter()
            .chain(to_peers)
        {
            assert_eq!(ask(payload), Some(Denial::Malformed));
        }
    }

    let (config, account) = (tip_programs::programs().config, Keypair::new().pubkey());
    let rule = |config| Some(TipRule { config, vote_account: Some(account), builder_percent_max: 5 });
    let crank = |config, account, percent| {
        let builder = BuilderFee { account: thief, percent };
        let before = PaymentState { receiver: thief, builder };
        let order = Crank::plan(&TipPrograms::new(config), account, 0, before, builder, |_| None).order();
        ask(Payload::TipCrank { order, blockhash: hash })
    };
    signer.set_tips(rule(config))?;
    assert!(signer.set_tips(rule(TipConfig { payment_program: thief, ..config })).is_err());
    assert_eq!(crank(config, account, 5), None);
    let refused = [
        crank(TipConfig { payment_program: thief, ..config }, account, 5),
        crank(TipConfig { distribution_program: thief, ..config }, account, 5),
        crank(TipConfig { upload_authority: thief, ..config }, account, 5),
        crank(config, thief, 5),
        crank(config, account, 6),
    ];
    assert_eq!(refused, [Some(Denial::OtherTips); 5]);

    let set = |n| ask(Payload::FecSet { slot: 4, set: 32, root: Hash::new_from_array([n; 32]), shred_version });
    assert_eq!([1, 2].map(set), [None, Some(Denial::SetSignedBefore { slot: 4, set: 32, next: 33 })]);
    let votes = [Vote::Skip { slot: 4 }, Vote::Notarize { slot: 4, block: Default::default() }];
    assert_eq!(votes.map(|vote| ask(Payload::Vote { vote, shred_version })), [None, Some(Denial::Conflict(4))]);

    let status = signer.status().unwrap();
    assert_eq!(status.refusals, 28);
    for thread in fs::read_dir(format!("/proc/{}/task", status.pid)).unwrap() {
        let state = fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
        let is_confined = state.contains("Seccomp:\t2") && !state.contains("VmLck:\t       0 kB");
        assert!(is_confined || !status.missing.is_empty(), "{state}");
    }
    Ok(())
}
