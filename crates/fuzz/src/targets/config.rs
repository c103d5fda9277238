//! The operator's files: TOML configurations, start scripts, systemd's flags file, stake overrides and keypairs.

use {
    crate::{
        Target,
        fixtures::{KEYPAIR, pubkey, repository_file},
        validator::{args::Cli, flags_file},
    },
    clap::Parser,
    std::{fs, path::Path},
    tandem_admin::leading::read_stake_overrides,
    tandem_env::exit::Status,
};

pub static TARGET: Target = Target { name: "config", check, seeds, heap_bytes_max: 64 << 20 };

fn check(input: &[u8]) -> bool {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    fs::write(path, input).unwrap();
    let names_file = |error: &String| assert!(error.contains(path.to_str().unwrap()), "{error}");
    tandem_identity::read_keypair_file(path).is_ok()
        | read_stake_overrides(path).inspect_err(names_file).is_ok()
        | check_flags(path, &String::from_utf8_lossy(input))
}

fn check_flags(path: &Path, text: &str) -> bool {
    if let Ok(flags) = flags_file::flags_in(path, text) {
        // The validator would open the file that the input names.
        if flags.iter().any(|flag| flag.starts_with("--config")) {
            return false;
        }
        if let Ok(converted) = flags_file::to_toml(flags) {
            converted.parse::<toml::Table>().expect("`config convert` writes valid TOML");
        }
    }
    match flags_file::expand_at(vec!["validator".into(), "--config".into(), path.into()], Some("/home/sol")) {
        Ok(words) => {
            Cli::try_parse_from(words).inspect(|cli| assert!(cli.command.is_none(), "a file chose a command")).is_ok()
        }
        Err(failure) => {
            assert_eq!(failure.status, Status::Usage, "{failure}");
            false
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let page = String::from_utf8(repository_file("docs/book/src/service.md")).unwrap();
    let examples = page.split("```toml\n").skip(1).filter_map(|text| text.split("```").next()).map(str::to_owned);
    let flags = "--identity $HOME/id.json --rpc-port 8899 \\\n --dynamic-port-range 8000-8030 --limit-ledger-size";
    let others = [
        format!("#!/bin/bash\nset -e\nexec agave-validator {flags} >>log 2>&1 &\n"),
        format!("RUST_LOG=info\nFLAGS={flags}\n"),
        "hard-fork = [7, 1_000]\n".to_owned(),
        format!("staked_map_id:\n  {}: &stake 5\n  {}: *stake\n", pubkey(2), pubkey(3)),
        format!("{:?}", KEYPAIR.to_bytes()),
    ];
    examples.chain(others).map(String::into_bytes).collect()
}
