use {
    super::*,
    crate::args::{Cli, Command, PairInitArgs},
    clap::Parser,
    std::{fs, path::PathBuf},
    tandem_types::Keypair,
};

struct Desk {
    folder: tempfile::TempDir,
}

impl Desk {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        for key in ["identity.json", "vote.json"] {
            tandem_identity::write_keypair_file(&Keypair::new(), &folder.path().join(key)).unwrap();
        }
        Self { folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// `@` is the folder.
    fn args(&self, line: &str) -> PairInitArgs {
        let line = line.replace('@', &self.folder.path().display().to_string());
        let words = ["validator", "pair", "init"].into_iter().chain(line.split_whitespace());
        match Cli::parse_from(words).command {
            Some(Command::Pair { command: PairCommand::Init(args) }) => *args,
            other => panic!("{other:?}"),
        }
    }
}

const ALL: &str = "--dir @/pair --primary 10.0.0.1 --secondary b.example --third 10.0.0.3 --identity @/identity.json --vote-account @/vote.json \
                   --entrypoint e.example:8001";

#[test]
fn each_machine_gets_what_it_needs_and_no_more() {
    let desk = Desk::new();
    fs::write(
        desk.path("start.sh"),
        "exec agave-validator --identity old.json --ledger /mnt/ledger --log ~/log --entrypoint x:1 --rpc-port 8899 --private-rpc\n",
    )
    .unwrap();
    init::init(&desk.args(&format!("{ALL} --flags @/start.sh"))).unwrap();
    let read = |name: &str| fs::read_to_string(desk.path(&format!("pair/{name}"))).unwrap();
    let [primary, secondary] = ["primary", "secondary"].map(|name| read(&format!("{name}/tandem/validator.toml")));
    assert!(primary.contains("https://10.0.0.1:2379,https://b.example:2379,https://10.0.0.3:2379"), "{primary}");
    assert!(secondary.contains("https://b.example:2379,https://10.0.0.1:2379,https://10.0.0.3:2379"), "{secondary}");
    for toml in [&primary, &secondary] {
        assert!(toml.contains("\netcd-leader-follows-owner = true\n"), "{toml}");
        assert!(
            toml.contains("[more]\nledger = \"/mnt/ledger\"\nlog = \"~/log\"\nprivate-rpc = true\nrpc-port = 8899\n"),
            "{toml}"
        );
        assert!(!toml.contains("old.json") && !toml.contains("/var/lib") && !toml.contains("x:1"), "{toml}");
    }
    assert!(secondary.contains("no-check-vote-account = true") && !primary.contains("no-check-vote-account"));
    assert!(read("third/etcd/default").contains("ETCD_NAME=third\n"));
    assert!(read("third/etcd/default").contains("ETCD_PRE_VOTE=true\n"));
    // Through the links.
    for file in ["primary/tandem/validator-key.pem", "secondary/etcd/member-key.pem", "third/etcd/etcd-ca.pem"] {
        assert!(read(file).contains("-----BEGIN"), "{file}");
    }
    assert!(!desk.path("pair/third/tandem").exists() && !desk.path("pair/primary/etcd/etcd-ca-key.pem").exists());
    assert_eq!(read("machines"), "primary root@10.0.0.1\nsecondary root@b.example\nthird root@10.0.0.3\n");
    let again = init::init(&desk.args(ALL)).expect_err("it is there");
    assert!(again.to_string().contains("certs renew --dir"), "{again}");
}

#[test]
fn an_etcd_that_is_there_is_used_as_it_is() {
    let desk = Desk::new();
    for file in ["ca.pem", "client.pem", "client-key.pem"] {
        fs::write(desk.path(file), file).unwrap();
    }
    let etcd = "--etcd-endpoint e1:2379,e2:2379 --etcd-cacert-file @/ca.pem --etcd-cert-file @/client.pem --etcd-key-file @/client-key.pem";
    init::init(&desk.args(&format!("{} {etcd}", ALL.replace("--third 10.0.0.3", "")))).unwrap();
    let pair = desk.path("pair");
    assert!(!pair.join("third").exists() && !pair.join("certs").exists() && !pair.join("primary/etcd").exists());
    assert_eq!(fs::read_to_string(pair.join("secondary/tandem/validator-key.pem")).unwrap(), "client-key.pem");
    assert!(!fs::read_to_string(pair.join("primary/tandem/validator.toml")).unwrap().contains("follows-owner"));
}

#[test]
fn what_cannot_be_is_refused_before_anything_is_written() {
    let desk = Desk::new();
    for (wrong, why) in [
        (ALL.replace("b.example", "10.0.0.1"), "not different machines"),
        (ALL.replace("b.example", "b;reboot"), "neither a host name nor an address"),
        (ALL.replace("@/identity.json", "@/none.json"), "none.json"),
        (ALL.replace("--third 10.0.0.3", ""), "--third is missing"),
        (format!("{ALL} --flags @/none.toml"), "none.toml"),
        (format!("{ALL} --flags /dev/zero"), "more than 4194304 bytes"),
        (format!("{ALL} --user=-v"), "is no user name"),
        (format!("{ALL} --entrypoint nonsense"), "is not HOST:PORT"),
        (format!("{ALL} --entrypoint a.example:99999"), "is not HOST:PORT"),
    ] {
        let refused = init::init(&desk.args(&wrong)).expect_err(why);
        assert!(refused.to_string().contains(why), "{refused}");
    }
    // Over several lines, and in a table of its own.
    fs::write(desk.path("own.toml"), "[net]\nentrypoint = [\n  \"x:1\",\n]\nrpc-port = 9\n").unwrap();
    let args = desk.args(&format!("{} --flags @/own.toml", ALL.replace("@/pair", "@/other")));
    init::init(&args).unwrap();
    fs::remove_dir_all(desk.path("other")).unwrap();
    fs::write(desk.path("own.toml"), "rpc-prot = 8899\n").unwrap();
    let refused = init::init(&desk.args(&format!("{ALL} --flags @/own.toml"))).expect_err("a typing error");
    assert!(refused.to_string().contains("rpc-port"), "{refused}");
    let left: Vec<_> = fs::read_dir(desk.folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left.len(), 3, "{left:?}");
}
