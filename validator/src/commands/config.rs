//! `validator config`: the file of `--config`, shown and made.

use {
    crate::{
        args::{ConfigCommand, ConvertArgs},
        flags_file::{Origin, flags_in, provenance, to_toml},
    },
    std::{env, path::Path},
    tandem_env::exit::Failure,
};

/// Shows what a start would take, or makes a file; neither changes anything.
pub fn config(command: &ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::Show(args) => show(args.format.json()),
        ConfigCommand::Convert(args) => convert(args),
    }
}

fn show(is_json: bool) -> Result<(), Failure> {
    let flags = provenance(env::args_os().collect())?;
    if is_json {
        println!("{}", serde_json::json!(flags));
        return Ok(());
    }
    for given in flags {
        let from = match given.from {
            Origin::CommandLine => "command line".to_owned(),
            Origin::File { file, line } => format!("{}:{line}", file.display()),
            Origin::Environment => "environment".to_owned(),
            Origin::Default => "default".to_owned(),
        };
        println!("{from:<24}  --{} {}", given.flag, given.values.join(" "));
    }
    Ok(())
}

fn convert(args: &ConvertArgs) -> Result<(), Failure> {
    let words = args.from.iter().map(|word| word.to_string_lossy().into_owned());
    let flags = match args.from.as_slice() {
        [file] if !file.as_encoded_bytes().starts_with(b"-") => {
            let file = Path::new(file);
            let text = tandem_limits::read_text(file)
                .map_err(|error| Failure::usage(format!("reading {}: {error}", file.display())))?;
            flags_in(file, &text)?
        }
        _flags => words.collect(),
    };
    print!("{}", to_toml(flags)?);
    Ok(())
}
