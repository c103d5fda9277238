//! `validator signer`: runs the signer as a service, gives it keys, and shows its state.

use {
    super::store_location::address,
    crate::{
        args::{OutputFormat, RunArgs, SignerCommand},
        config::tip_rule,
    },
    serde_json::json,
    std::{fs, path::Path},
    tandem_env::exit::{Failure, Status},
    tandem_signer::{Denial, Request, ServiceKey, SignerClient, TipRule, keypair_file::read_key_text, run_service},
    tandem_types::Pubkey,
};

/// Runs one of the commands of `validator signer`.
pub fn signer(command: &SignerCommand) -> Result<(), Failure> {
    match command {
        SignerCommand::Run { at, allow_user } => run_service(&at.socket, user_id(allow_user)?).map_err(|error| {
            Failure::failed(format!("listening on {}: {error}", at.socket.display()))
                .remedy("name a path that no other signer uses, in a folder that this user may write")
        }),
        SignerCommand::Load { at, run } => load(&SignerClient::connect(&at.socket)?, &run.with_cluster_defaults()),
        SignerCommand::Add { at, keypair } => {
            add(&SignerClient::connect(&at.socket)?, keypair.as_deref().unwrap_or(Path::new("-"))).map(drop)
        }
        SignerCommand::Remove { at, key } => {
            remove(&SignerClient::connect(&at.socket)?, address("the key", key)?).map_err(Failure::refused)
        }
        SignerCommand::Status { at, format } => status(&SignerClient::connect(&at.socket)?, *format),
    }
}

fn user_id(user: &str) -> Result<u32, Failure> {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let listed = users.lines().find_map(|line| line.strip_prefix(user)?.strip_prefix(':')?.split(':').nth(1));
    listed.unwrap_or(user).parse().map_err(|_| {
        Failure::usage(format!("--allow-user {user}: /etc/passwd has no such user")).remedy("give the user's number")
    })
}

fn load(signer: &SignerClient, run: &RunArgs) -> Result<(), Failure> {
    if run.identity.is_none() {
        return Err(Failure::usage("this command needs the validator's flags").remedy("name them with --config FILE"));
    }
    let rule = tip_rule(&run.leading).zip(run.vote_account.as_deref()).map(|(rule, account)| {
        address("--vote-account", account).map(|account| TipRule { vote_account: Some(account), ..rule })
    });
    signer.set_tips(rule.transpose()?)?;
    for path in run.identity.iter().chain(&run.authorized_voter).filter(|path| path.exists()) {
        if let Some(marked) = ServiceKey::of_file(path)?
            && add(signer, path)? != marked.address
        {
            let what = format!("{} is not the key {}, which its .signer file names", path.display(), marked.address);
            return Err(Failure::usage(what).remedy("correct one of the two files"));
        }
    }
    Ok(())
}

fn add(signer: &SignerClient, path: &Path) -> Result<Pubkey, Failure> {
    let (name, text) = read_key_text(path).map_err(|error| Failure::caused(Status::Usage, &error))?;
    signer.add_key(&name, &text).inspect(|address| println!("{address}"))
}

fn remove(signer: &SignerClient, key: Pubkey) -> Result<(), Denial> {
    signer.status()?.keys.contains(&key).then_some(()).ok_or(Denial::NoKey(key))?;
    while signer.status()?.keys.contains(&key) {
        signer.call(&Request::ReleaseKey(key))?;
    }
    Ok(())
}

fn status(signer: &SignerClient, format: OutputFormat) -> Result<(), Failure> {
    let status = signer.status().map_err(Failure::failed)?;
    let keys = Vec::from_iter(status.keys.iter().map(Pubkey::to_string));
    if format.json() {
        let mut report = json!(status);
        report["keys"] = json!(keys);
        report["tips"] = json!(status.tips.is_some());
        println!("{report}");
        return Ok(());
    }
    let list = |items: &[String]| if items.is_empty() { "none".to_owned() } else { items.join(", ") };
    println!("signer               version {}, process {}", status.version, status.pid);
    println!("keys                 {}", list(&keys));
    println!("missing protections  {}", list(&status.missing));
    let last = status.last_refusal.map(|last| format!(", the last because {last}"));
    println!("refused requests     {}{}", status.refusals, last.unwrap_or_default());
    Ok(())
}
