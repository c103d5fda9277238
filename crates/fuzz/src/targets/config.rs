//! Fuzzes TOML, start scripts, systemd units, the flags file, Firedancer's TOML, stake overrides and keypair files.

use {
    crate::{
        Target,
        fixtures::{KEYPAIR, pubkey, repository_file},
    },
    clap::Parser,
    std::{
        fs, io,
        path::Path,
        sync::atomic::{AtomicBool, Ordering::Relaxed},
    },
    tandem_admin::leading::read_stake_overrides,
    tandem_config::{args::Cli, flags_file},
    tandem_env::exit::Status,
};

pub static TARGET: Target = Target { name: "config", check, seeds, heap_bytes_max: 64 << 20 };

static HAS_OPENED: AtomicBool = AtomicBool::new(false);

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
    HAS_OPENED.store(false, Relaxed);
    let conversion = flags_file::Conversion::of_file_with(path, text, open);
    match &conversion {
        Ok(conversion) => {
            if let Ok(converted) = flags_file::to_toml(conversion.flags().to_vec()) {
                (conversion.comments() + &converted)
                    .parse::<toml::Table>()
                    .expect("`config convert` writes valid TOML");
            }
        }
        Err(failure) => {
            assert_eq!(failure.status, Status::Usage, "{failure}");
            assert!(!failure.what.contains("too complex"), "the parser panicked or ran out of time");
        }
    }
    // The validator would open the files that the input names.
    let names_config =
        |conversion: &flags_file::Conversion| conversion.flags().iter().any(|flag| flag.starts_with("--config"));
    if HAS_OPENED.load(Relaxed) || conversion.as_ref().is_ok_and(names_config) {
        return conversion.is_ok();
    }
    match flags_file::expand_at(vec!["validator".into(), "--config".into(), path.into()], Some("/home/sol")) {
        Ok(words) => {
            Cli::try_parse_from(words).inspect(|cli| assert!(cli.command.is_none(), "a file chose a command")).is_ok()
        }
        Err(failure) => {
            assert_eq!(failure.status, Status::Usage, "{failure}");
            conversion.is_ok()
        }
    }
}

/// Returns fixed content in place of any file that a fuzz input names, without reading the disk.
fn open(path: &Path) -> io::Result<String> {
    HAS_OPENED.store(true, Relaxed);
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("env") => Ok("LEDGER=/mnt/ledger\nOPTIONS=\"--rpc-port 8899\"\n".to_owned()),
        Some("sh") => Ok("#!/bin/sh\nexec agave-validator --ledger \"$LEDGER\" \"$@\"\n".to_owned()),
        _other => Err(io::ErrorKind::NotFound.into()),
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let page = String::from_utf8(repository_file("docs/book/src/service.md")).unwrap();
    let examples = page.split("```toml\n").skip(1).filter_map(|text| text.split("```").next()).map(str::to_owned);
    let flags = "--identity $HOME/id.json --rpc-port 8899 \\\n --dynamic-port-range 8000-8030 --limit-ledger-size";
    let others = [
        format!("#!/bin/bash\nset -e\nexec agave-validator {flags} >>log 2>&1 &\n"),
        format!("RUST_LOG=info\nFLAGS={flags}\n"),
        "[Service]\nEnvironmentFile=/a.env\nExecStart=/start.sh $OPTIONS --log ${LEDGER}/log\n".to_owned(),
        "#!/bin/sh\nset -a\n. /a.env\ncd ~ && numactl -C 2 /start.sh $OPTIONS\n".to_owned(),
        "hard-fork = [7, 1_000]\n".to_owned(),
        format!("staked_map_id:\n  {}: &stake 5\n  {}: *stake\n", pubkey(2), pubkey(3)),
        format!("{:?}", KEYPAIR.to_bytes()),
    ];
    // The corpus's cases that consist of one file, which is not refused and needs no particular name.
    let corpus = String::from_utf8(repository_file("validator/testdata/start-scripts.txt")).unwrap();
    let cases = corpus.split("\n=== ").skip(1).filter(|case| !case.contains("\nrefused: ") && !case.contains("%i"));
    let files = cases.filter_map(|case| match case.split("\n--- ").collect::<Vec<_>>()[..] {
        [_, file] => Some(file.split_once('\n')?.1.replace("@/", "/")),
        _ => None,
    });
    examples.chain(others).chain(files).map(String::into_bytes).collect()
}
