use {
    super::*,
    crate::args::{RunArgs, TowerStorageKind},
    clap::Parser,
    std::{fs, path::PathBuf},
    tandem_env::exit::Status,
    tempfile::TempDir,
};

/// Expands and parses `validator --config FILE <more>`, where the file contains `text`.
fn parsed(text: &str, more: &str) -> Result<Cli, Failure> {
    let (_folder, file) = written(text);
    let words = ["validator", "--config"].map(OsString::from).into_iter().chain([file.into()]);
    let words = expand(words.chain(more.split_whitespace().map(OsString::from)).collect())?;
    Ok(Cli::try_parse_from(words).unwrap())
}

fn written(text: &str) -> (TempDir, PathBuf) {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("validator.toml");
    fs::write(&file, text).unwrap();
    (folder, file)
}

const PAIR: &str = r#"
ledger = "/mnt/ledger"

[keys]
identity = "validator-keypair.json"   # the pair's
authorized-voter = ["one.json", "two.json"]

[network]
entrypoint = ["a.example:8001", "b.example:8001"]
rpc-port = 8_899
private-rpc = true
no-voting = false

[store]
tower-storage = "etcd"
etcd-endpoint = "10.0.0.1:2379,10.0.0.2:2379"
"#;

#[test]
fn a_file_says_what_a_command_line_would() {
    let cli = parsed(PAIR, "").unwrap();
    let same = "validator --ledger /mnt/ledger --identity validator-keypair.json --authorized-voter one.json --authorized-voter two.json --entrypoint a.example:8001 \
                --entrypoint b.example:8001 --rpc-port 8899 --private-rpc --tower-storage etcd --etcd-endpoint 10.0.0.1:2379,10.0.0.2:2379";
    let same = Cli::parse_from(same.split_whitespace());
    assert_eq!(cli.ledger, same.ledger);
    assert_eq!(flags_of(&cli), flags_of(&same));
    let home = std::env::var("HOME").unwrap();
    for spelling in ["~", "$HOME", "${HOME}"] {
        let cli = parsed(&format!("ledger = \"{spelling}/ledger\"\naccounts = \"/a,{spelling}/b\""), "").unwrap();
        assert_eq!(cli.ledger, Path::new(&home).join("ledger"));
        assert_eq!(cli.run.accounts, [PathBuf::from("/a"), Path::new(&home).join("b")]);
    }
    // Windows editors add a byte order mark and CRLF.
    let saved = format!("\u{feff}{}", PAIR.replace('\n', "\r\n"));
    assert_eq!(flags_of(&parsed(&saved, "").unwrap()), flags_of(&same));
}

/// Returns all flags except `--config` itself.
fn flags_of(cli: &Cli) -> RunArgs {
    RunArgs { config: None, ..cli.run_args().unwrap().unwrap().clone() }
}

#[test]
fn the_command_line_wins_and_other_commands_take_it_too() {
    let cli = parsed(PAIR, "--rpc-port 1 --entrypoint c.example:8001").unwrap();
    let run = cli.run_args().unwrap().unwrap();
    assert_eq!((run.rpc_port, run.entrypoint.as_slice()), (Some(1), &["c.example:8001".to_owned()][..]));
    let (_folder, file) = written("rpc-port = 7\n");
    let words = ["validator", "run", "--config"].map(OsString::from).into_iter().chain([file.into()]).collect();
    let cli = Cli::try_parse_from(expand(words).unwrap()).unwrap();
    assert_eq!(cli.run_args().unwrap().unwrap().rpc_port, Some(7));
}

#[test]
fn what_is_wrong_is_named_with_its_line() {
    for (text, message) in [
        ("\nidentty = \"a\"", ":2: the validator has no flag `identty`; is it `identity`?"),
        ("[a]\nrpc_port = 1", ":2: the validator has no flag `rpc_port`; is it `rpc-port`?"),
        ("rpc-port = 1\nrpc-port = 2", ":2: duplicate key"),
        ("rpc-port = 1\n[network]\nrpc-port = 2", ":3: `rpc-port` is in line 1 already"),
        ("private-rpc = \"yes\"", ":1: `private-rpc`: it is a switch"),
        ("rpc-port = [1, 2]", ":1: `rpc-port`: it has one value"),
        ("rpc-port = 1979-05-27", ":1: `rpc-port`: a text or a number is wanted"),
        ("\nrpc-port = \"x\"", ":2: `rpc-port`: invalid value 'x'"),
        ("tower-storage = \"etc\"", ":1: `tower-storage`: invalid value 'etc'"),
        ("rpc-port 8899", ":1: "),
        ("identity = ~/key.json", ":1: "),
        ("config = \"other.toml\"", ":1: the validator has no flag `config`"),
        ("one = 1\nrpc-port = 1\ntwo = 2", ":3: the validator has no flag `two`"),
        ("\nledger = \"$DATA/ledger\"", ":2: `ledger`: only `~/` and `$HOME/` are expanded"),
        ("ledger = \"$HOME/${NAME}\"", ":1: `ledger`: only `~/` and `$HOME/` are expanded"),
        ("ledger = \"~sol/ledger\"", ":1: `ledger`: only `~/` and `$HOME/` are expanded"),
        ("[gossip]\nentrypoints = [\"a:1\"]", "this is Firedancer's configuration"),
        ("a.b.c = 1", ":1: the validator has no flag `b`"),
    ] {
        let failure = parsed(text, "").err().unwrap_or_else(|| panic!("{text} was taken"));
        assert_eq!(failure.status, Status::Usage);
        assert!(failure.what.contains(message), "{text}: {failure}");
    }
    let missing = expand(["validator", "--config", "/no/such/file"].map(OsString::from).to_vec()).unwrap_err();
    assert!(missing.what.contains("/no/such/file"), "{missing}");
}

/// If systemd would silently drop flags from the service's environment file, the error must name their line.
#[test]
fn what_systemd_would_drop_is_named() {
    let check = |text: &str, taken: &str| {
        let (_folder, file) = written(text);
        systemd::check(&file, taken)
    };
    for (good, taken) in [
        ("FLAGS=--identity a --rpc-port 1\n", "--identity a --rpc-port 1"),
        ("# flags: --old\nFLAGS=--identity a \\\n  --tower-storage etcd\n", "--identity a   --tower-storage etcd"),
        ("FLAGS=\"--identity a\n  --tower-storage etcd\"\n", "--identity a\n  --tower-storage etcd"),
        ("FLAGS=\"--identity a\"\nRUST_LOG=info\nMORE=--rpc-port 1\n", "--identity a"),
        ("FLAGS=--rpc-port 1\nFLAGS=--rpc-port 2\n", "--rpc-port 2"),
        ("FLAGS=\nFLAGS=--identity a\n", "--identity a"),
        ("", ""),
    ] {
        assert!(check(good, taken).is_ok(), "{good}");
    }
    for (bad, taken, line) in [
        ("FLAGS=--identity a\n  --tower-storage etcd\n", "--identity a", 2),
        ("FLAGS=--identity a\n  --tower-storage=etcd\n", "--identity a", 2),
        ("FLAGS=--tower-storage etcd\nFLAGS=--identity a\n", "--identity a", 1),
        ("FLAGS=--identity a \\ \n--tower-storage etcd\n", "--identity a  ", 2),
        ("FLAGS=--identity a \\\r\n--tower-storage etcd\r\n", "--identity a", 2),
        ("FLAGS=--identity a\nFLAGS+=--tower-storage etcd\n", "--identity a", 2),
        ("FLAGS=--etcd-endpoint a\n--etcd-endpoint b\n", "--etcd-endpoint a", 2),
        ("export FLAGS=--identity a\n", "", 1),
        ("\u{feff}FLAGS=--identity a\n", "", 1),
        ("--identity a\n", "", 1),
        ("FLAGS=--identity a \\\n\n--etcd-endpoint b\n", "--identity a", 3),
    ] {
        let failure = check(bad, taken).expect_err(bad);
        assert!(failure.what.contains(&format!(":{line}: ")), "{bad:?}: {failure}");
    }
    for taken in ["--accounts ~/accounts", "--accounts=$HOME/accounts", "--rpc-port 1 # mine"] {
        let failure =
            systemd::needs_no_shell(Path::new("flags"), taken.split(' ').map(str::to_owned)).expect_err(taken);
        assert!(failure.what.contains("systemd is no shell"), "{failure}");
    }
}

#[test]
fn a_start_says_where_each_flag_comes_from() {
    let (_folder, file) = written("rpc-port = 7\n[keys]\nidentity = \"a\"\nprivate-rpc = true\n");
    let words = ["validator", "config", "show", "--identity", "b", "--config"].map(OsString::from);
    let shown = provenance(words.into_iter().chain([file.clone().into()]).collect()).unwrap();
    let from = |flag: &str| {
        let given = shown.iter().find(|given| given.flag == flag).expect(flag);
        (given.values.join(" "), given.from.clone())
    };
    assert_eq!(from("identity"), ("b".to_owned(), Origin::CommandLine));
    assert_eq!(from("rpc-port"), ("7".to_owned(), Origin::File { file: file.clone(), line: 1 }));
    assert_eq!(from("private-rpc"), (String::new(), Origin::File { file, line: 4 }));
    assert_eq!(from("ledger"), ("ledger".to_owned(), Origin::Default));
    assert!(shown.iter().all(|given| given.flag != "no-voting"));
}

/// The converted TOML file must give the same flags as the script.
#[test]
fn start_scripts_become_a_file() {
    let same = "--identity /k/id.json --vote-account /k/v.json --authorized-voter one --authorized-voter two \
                --rpc-port 8899 --private-rpc --entrypoint a.example:8001";
    let same = flags_of(&Cli::parse_from(format!("validator {same}").split_whitespace()));
    for text in [
        "#!/bin/bash\n# starts --it\nexec agave-validator \\\n  --identity /k/id.json \\\n  --vote-account \"/k/v.json\" --authorized-voter one --authorized-voter two \\\n \
         --rpc-port 8899 --private-rpc --entrypoint a.example:8001 >>log 2>&1 &\n",
        "FLAGS=--identity /k/id.json --vote-account /k/v.json --authorized-voter one --authorized-voter two \\\n --rpc-port 8899 --private-rpc \
         --entrypoint a.example:8001\n",
        "\u{feff}FLAGS=\"--identity /k/id.json --vote-account /k/v.json --authorized-voter one --authorized-voter two --rpc-port 8899 --private-rpc \
         --entrypoint a.example:8001\"\r\n",
        "[Service]\nExecStart=/usr/bin/agave-validator --identity /k/id.json --vote-account /k/v.json --authorized-voter one \
         --authorized-voter two --rpc-port 8899 --private-rpc --entrypoint a.example:8001\n",
    ] {
        let made = to_toml(flags_in(Path::new("start.sh"), text).unwrap()).unwrap();
        // Without --full-rpc-api, agave answers only a few methods.
        let same = RunArgs { minimal_rpc_api: text.contains("agave-validator"), ..same.clone() };
        assert_eq!(flags_of(&parsed(&made, "").unwrap()), same, "{text}\n{made}");
    }
    let made = flags_in(Path::new("start.sh"), "solana-validator -i ~/id.json --log $HOME/log").unwrap();
    assert_eq!(made, ["-i", "~/id.json", "--log", "~/log"]);
    for (text, message) in [
        ("echo hello\n", "no line of it starts a validator"),
        (
            "agave-validator --identity $KEY\n",
            "start.sh:1: the validator's flags cannot be known, because the script does not set $KEY",
        ),
        ("agave-validator --identity a\nagave-validator --identity b\n", "more than one line"),
    ] {
        let failure = flags_in(Path::new("start.sh"), text).unwrap_err();
        assert!(failure.what.contains(message), "{failure}");
    }
}

#[test]
fn a_start_script_is_taken_as_it_is_unless_something_of_it_would_be_lost() {
    let script = "#!/bin/bash\nset -e\n\n# mainnet\nexec agave-validator \\\n  --ledger ~/ledger \\\n  --rpc-port 8899 --no-poh-speed-test\n";
    let (_folder, file) = written(script);
    let words = vec!["validator".into(), "--config".into(), file.into_os_string()];
    let read = expand_on(&Machine::current(Some("/home/sol")), words).unwrap().taken;
    let read: Vec<_> = read.iter().map(|setting| (setting.line, setting.words[0].to_str().unwrap())).collect();
    assert_eq!(read, [(6, "--ledger=/home/sol/ledger"), (7, "--rpc-port=8899")]);
    for (before, after, message) in [
        ("set -e", "ln -sf unstaked.json id.json\nagave-validator -i ./id.json; exit", ":2: "),
        ("ledger \\", "ledger", ":7: "),
        ("ledger \\", "ledger \\ ", ":7: "),
        ("ledger \\", "ledger # fast \\", ":7: "),
        ("  --ledger", "# --ledger", ":7: "),
        ("--rpc-port", "--rpc-prot", "validator.toml:7: unknown flag --rpc-prot (is it --rpc-port?)"),
    ] {
        let failure = parsed(&script.replace(before, after), "").expect_err(after);
        assert!(failure.what.contains(message), "{after}: {failure}");
    }
}

#[test]
fn before_a_command_the_file_says_which_validator_is_meant() {
    assert_eq!(parsed(PAIR, "monitor").unwrap().ledger, Path::new("/mnt/ledger"));
    assert_eq!(parsed(PAIR, "pair check").unwrap().ledger, Path::new("/mnt/ledger"));
    assert_eq!(parsed(PAIR, "monitor -l other").unwrap().ledger, Path::new("other"));
}

#[test]
fn what_has_no_meaning_here_becomes_a_comment() {
    let made = to_toml(["--no-poh-speed-test", "--rpc-port", "1"].map(str::to_owned).to_vec()).unwrap();
    assert!(made.contains("rpc-port = 1\n") && made.contains("# no-poh-speed-test: "), "{made}");
    assert!(to_toml(vec!["--idennity".to_owned()]).unwrap_err().what.contains("--identity"));
}

/// The example configuration files in the manual must be accepted unchanged.
#[test]
fn the_books_files_are_taken() {
    let page = include_str!("../../../../docs/book/src/service.md");
    let examples: Vec<_> = page.split("```toml\n").skip(1).filter_map(|text| text.split("```").next()).collect();
    assert_eq!(examples.len(), 2);
    for example in &examples {
        let flags = flags_of(&parsed(example, "").unwrap());
        assert!(flags.identity.is_some(), "{example}");
    }
    // Only the first example is complete. The second lists changes to it.
    let pair = flags_of(&parsed(examples[0], "").unwrap()).store;
    assert!(pair.tower_storage == TowerStorageKind::Etcd && pair.etcd_key_file.is_some(), "{pair:?}");
}
