//! Tests the fallback's part of a folder that `pair init` has written.

use {
    super::*,
    crate::init::{asker::Asker, create},
    clap::Parser,
    tandem_config::args::{Cli, Command, KeyCustody, PairCommand, PairFallbackArgs},
    tandem_etcd::Certificate,
    tandem_types::{Keypair, Pubkey},
    tempfile::TempDir,
};

fn init(flags: &str) -> Result<(TempDir, Folder), Failure> {
    let dir = tempfile::tempdir().unwrap();
    tandem_identity::write_keypair_file(&Keypair::new(), &dir.path().join("id.json")).unwrap();
    let (at, account) = (dir.path().display(), Pubkey::default());
    let line = format!(
        "validator pair init --dir {at}/pair --primary 192.0.2.1 --secondary 192.0.2.2 --third 192.0.2.3 --user ubuntu \
         --round-trip 1 --identity {at}/id.json --vote-account {account} -n e.example:8001 {flags}"
    );
    let command = Cli::parse_from(line.split_whitespace()).command;
    let Some(Command::Pair { command: PairCommand::Init(args) }) = command else { panic!("{line}") };
    create(&args, None, &mut Asker::piped(""), |_| Ok(())).inspect_err(|_| assert!(!args.dir.exists()))?;
    Ok((dir, Folder::open(&args.dir)?))
}

fn installed(folder: &Folder, name: &str) -> String {
    let files = folder.files(&folder.machines[folder.fallback().unwrap()]).unwrap();
    String::from_utf8(files.into_iter().find(|file| file.source == format!("fallback/{name}")).unwrap().bytes).unwrap()
}

fn is_admitted(folder: &Folder, certificate: &str) -> bool {
    let settings = text::variables(&folder.text("third/etcd/default").unwrap());
    Certificate::from_pem(certificate.as_bytes())
        .unwrap()
        .names
        .contains(&settings["ETCD_CLIENT_CERT_ALLOWED_HOSTNAME"])
}

#[test]
fn the_service_follows_the_primarys_settings_and_the_pairs_certificates() {
    let (_dir, mut folder) = init("--fallback 192.0.2.9 --agave-user solana --agave-ledger /data/l").unwrap();
    assert_eq!(folder.machines[3].place, "ubuntu@192.0.2.9");
    assert!(installed(&folder, "service").contains("\nUser=solana\n"));
    let toml = folder.machines[0].toml();
    folder.edit(&toml, |text| format!("slack-webhook = \"S\"\nheartbeat-url = \"H\"\n{text}")).unwrap();
    folder.edit("primary/tandem/flags", |text| format!("{text}DISCORD_WEBHOOK=D\n")).unwrap();
    let toml = installed(&folder, "fallback.toml");
    for part in ["ledger = \"/data/l\"", "\"S\"", "\"D\"", "failover-after-exit = 60", "192.0.2.3:2379"] {
        assert!(toml.contains(part), "{part}: {toml}");
    }
    assert!(["heartbeat", "follows-owner", "/etc/tandem/"].iter().all(|part| !toml.contains(part)), "{toml}");
    assert_ne!(installed(&folder, "validator-key.pem"), folder.text("primary/tandem/validator-key.pem").unwrap());
    for change in [Folder::renew_certificates, Folder::rotate_client_name, Folder::replace_authority] {
        let before = installed(&folder, "validator.pem");
        change(&mut folder).unwrap();
        let after = installed(&folder, "validator.pem");
        assert!(before != after && is_admitted(&folder, &after));
    }
}

#[test]
fn a_fallback_is_let_in_and_after_its_removal_shut_out() {
    for (host, name) in [("192.0.2.3", "third"), ("192.0.2.9", "fallback")] {
        let (_dir, mut folder) = init("").unwrap();
        let texts =
            |it: &Folder| [MACHINES, "primary/nftables.conf", "third/nftables.conf"].map(|f| it.text(f).unwrap());
        let args = |host: &str| PairFallbackArgs { fallback: Some(host.into()), agave_ledger: None, agave_user: None };
        let before = texts(&folder);
        (0..2).for_each(|_| folder.add_fallback(&args(host)).unwrap());
        folder.update_firewalls(true).and_then(|()| folder.commit()).unwrap();
        assert!(folder.add_fallback(&args("192.0.2.8")).unwrap_err().to_string().contains("--no-fallback"));
        let ([_, primary, third], certificate) = (texts(&folder), installed(&folder, "validator.pem"));
        assert!(primary.contains(&format!("{host} tcp dport {{ 2379 }}")) && is_admitted(&folder, &certificate));
        assert_eq!(third.contains("  accept\n"), name == "third", "agave's ports stay open");
        assert!(!folder.has("fallback/nftables.conf"));

        folder.remove_fallback().and_then(|()| folder.update_firewalls(false)).unwrap();
        folder.forget_fallback(name).and_then(|()| folder.commit()).and_then(|()| folder.read_machines()).unwrap();
        assert_eq!((texts(&folder), folder.fallback(), is_admitted(&folder, &certificate)), (before, None, false));
        assert!(folder.files(&folder.machines[2]).unwrap().iter().all(|file| !file.source.contains("validator")));
    }
}

#[test]
fn a_fallback_that_cannot_work_is_refused() {
    for (flags, why) in [
        ("192.0.2.2", "is the secondary already"),
        ("https://c", "names no machine"),
        ("c --agave-ledger ledger", "is not a full path"),
        ("c --agave-user a/b", "is not a user name"),
    ] {
        let refused = init(&format!("--fallback {flags}")).err().expect(why).to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn each_certificate_opens_only_its_own_ports_and_none_after_its_machine_has_left() {
    let (_dir, mut folder) = init("--fallback 192.0.2.9").unwrap();
    let read = |folder: &Folder| {
        ["primary/tandem/validator", "third/etcd/member", "fallback/fallback/validator"]
            .map(|stem| folder.text(&format!("{stem}.pem")).unwrap())
    };
    // The ports are those of etcd's clients, of etcd's peers and of the pair.
    let open_ports = |folder: &Folder, certificate: &String| {
        let names = Certificate::from_pem(certificate.as_bytes()).unwrap().names;
        let has = |name: &str| names.iter().any(|own| own == name.trim());
        let (peers, pair) = (folder.machines[1].setting(PEER_NAME), folder.text("secondary/pair-port").unwrap());
        [is_admitted(folder, certificate), has(peers), has(&pair)]
    };
    let (before, old) = (Folder::open(&folder.dir).unwrap(), read(&folder));
    folder.edit("third/etcd/default", |text| text::replace_host(text, "192.0.2.3", "192.0.2.5")).unwrap();
    folder.rotate_client_name().and_then(|()| folder.rotate_machine_names()).unwrap();
    folder.fit_member_certificates().and_then(|()| folder.renew_certificates()).unwrap();
    for ports in [&before, &folder] {
        let found = read(&folder).map(|certificate| open_ports(ports, &certificate));
        assert_eq!(found, [[true, false, true], [false, true, false], [true, false, false]]);
    }
    assert_eq!(old.map(|certificate| open_ports(&folder, &certificate)), [[false; 3]; 3]);
}

#[test]
fn a_staked_key_reaches_only_its_chosen_holder() {
    let (_dir, mut folder) = init("").unwrap();
    let machine = folder.machines[1].clone();
    assert_eq!(folder.custody(&machine).unwrap(), KeyCustody::Signer);
    let secret = folder.read("secondary/tandem/validator-keypair.json").unwrap();
    folder.write("secondary/tandem/authorized-voter-unused.json", secret.clone());
    // The counts are of copies on the disk, of markers, and of keys for the signer's memory.
    for (custody, has_signer, expected) in [
        (KeyCustody::Validator, true, [2, 0, 0]),
        (KeyCustody::Signer, false, [2, 0, 0]),
        (KeyCustody::Signer, true, [2, 2, 1]),
        (KeyCustody::Memory, true, [0, 2, 1]),
        (KeyCustody::Memory, false, [0, 2, 1]),
    ] {
        folder.set_custody(custody);
        let files = folder.files_for(&machine, has_signer).unwrap();
        let on_disk = files.iter().filter(|file| file.bytes == secret && file.target().is_some()).count();
        let markers = files.iter().filter(|file| file.source.ends_with(MARKER)).count();
        assert_eq!([on_disk, markers, files.iter().filter_map(MachineFile::signer_key).count()], expected);
        assert_eq!(files.iter().filter(|file| file.is_exposed_key(&files)).count(), 2 - markers);
    }
    folder.edit(&machine.toml(), |toml| toml.replace("/etc/tandem/validator-keypair", "/home/sol/key")).unwrap();
    assert!(folder.files_for(&machine, true).err().unwrap().what.contains("cannot get /home/sol/key"));
}
