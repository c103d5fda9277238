//! `validator pair init`: writes a folder for each machine, and the scripts that install those folders.

mod answers;
pub mod asker;
mod cluster;
mod disks;
mod machine;
mod old_flags;
mod settings;
#[cfg(test)]
mod tests;
mod timing;
pub mod validate;
mod withdrawer;

use {
    crate::{
        certs,
        firewall::{self, Hosts},
        text::quote,
    },
    answers::{Answers, Etcd},
    asker::Asker,
    machine::{etcd_defaults, validator_toml, voter_file},
    old_flags::OldFlags,
    settings::Settings,
    std::{
        fs,
        fs::Permissions,
        os::unix::fs::{PermissionsExt, symlink},
        path::{Path, PathBuf},
    },
    tandem_config::args::{CertsInitArgs, PairInitArgs},
    tandem_env::{
        exit::{Failure, Status},
        random_instance_id, write_durably,
    },
    tandem_types::Keypair,
    timing::Timing,
    validate::StartCheck,
};

/// Writes the pair's folder, and prints what was decided and what to do next.
pub fn init(args: &PairInitArgs, ledger: Option<&String>, check: StartCheck) -> Result<(), Failure> {
    println!("{}", create(args, ledger, &mut Asker::at_terminal(), check)?);
    println!("\n{}", withdrawer::check(&crate::folder::Folder::open(&args.dir)?, args.url.as_deref()));
    Ok(())
}

/// Creates the pair's configuration folder atomically, and returns the report for the operator.
pub fn create(
    args: &PairInitArgs,
    ledger: Option<&String>,
    asker: &mut Asker,
    check: StartCheck,
) -> Result<String, Failure> {
    if args.dir.exists() {
        return Err(Failure::refused(format!("{} exists already", args.dir.display())).remedy(
            "change that pair with `validator pair apply`, `validator pair apply --renew-certificates` or `validator pair \
             replace NAME --with HOST`; for other machines, name another folder with --dir",
        ));
    }
    let old = args.flags.as_deref().map(OldFlags::read).transpose()?.unwrap_or_default();
    let answers = Answers::collect(args, ledger, &old, asker)?;
    let settings = [true, false].map(|is_primary| Settings::new(args, &answers, &old, is_primary));

    let unfinished = args.dir.with_extension("unfinished");
    if unfinished.exists() {
        // An interrupted run has left it.
        fs::remove_dir_all(&unfinished).map_err(|error| named(&unfinished, &error))?;
    }
    fs::create_dir_all(&unfinished).map_err(|error| named(&unfinished, &error))?;
    let hosts: Vec<&str> = answers.machines().iter().map(|(_, host)| *host).collect();
    let timing = matches!(answers.etcd, Etcd::New { .. }).then(|| Timing::choose(args.round_trip, &hosts, &unfinished));
    let written = Folder { at: unfinished.clone(), check }.write(&answers, &settings, timing.as_ref());
    let written = written.and_then(|()| complete(&unfinished, args));
    let finished = written.and_then(|()| fs::rename(&unfinished, &args.dir).map_err(|error| named(&args.dir, &error)));
    if finished.is_err() {
        let _the_first_error_is_reported = fs::remove_dir_all(&unfinished);
    }
    finished?;
    let mut notes: Vec<String> = timing.iter().map(Timing::describe).collect();
    let fallback = args.fallback.fallback.iter();
    notes.extend(fallback.map(|host| format!("Fallback: {host}, which needs agave and the Tandem package")));
    Ok([decisions(&answers, &old, &settings), notes, next_steps(&args.dir, &answers), left_to_do(&args.dir, &answers)]
        .concat()
        .join("\n"))
}

/// Makes the edits that `validator pair apply` can also make to an existing pair.
fn complete(dir: &Path, args: &PairInitArgs) -> Result<(), Failure> {
    let mut folder = crate::folder::Folder::open(dir)?;
    folder.set_custody(args.keys);
    if folder.lacks_machine_names() {
        folder.rotate_machine_names()?;
    }
    folder.add_fallback(&args.fallback)?;
    folder.update_firewalls(false)?;
    folder.commit()
}

struct Folder {
    at: PathBuf,
    check: StartCheck,
}

impl Folder {
    fn write(&self, answers: &Answers, settings: &[Settings; 2], timing: Option<&Timing>) -> Result<(), Failure> {
        fs::set_permissions(&self.at, Permissions::from_mode(0o700)).map_err(|error| named(&self.at, &error))?;
        let machines = answers.machines();
        if let Some(timing) = timing {
            self.etcd(&machines, timing)?;
        }
        for (name, settings) in VALIDATORS.into_iter().zip(settings) {
            self.validator(name, answers, settings)?;
        }
        let all: Vec<&str> = machines.iter().map(|(_, host)| *host).collect();
        let hosts = Hosts {
            validators: &all[..VALIDATORS.len()],
            members: if timing.is_some() { &all } else { &[] },
            fallback: None,
        };
        for (index, (name, _)) in machines.iter().enumerate() {
            self.script(&format!("{name}/install"), crate::ssh::MACHINE)?;
            let toml = settings.get(index).map(|settings| validator_toml(answers, index == 0, settings));
            self.text(&format!("{name}/nftables.conf"), &firewall::rules(&hosts, toml.as_deref(), "22"))?;
        }
        let places = machines.iter().map(|(name, host)| format!("{name} {}@{host}\n", answers.user));
        self.text("machines", &places.collect::<String>())?;

        let old = &answers.old_validator;
        let host = old.host.as_ref().unwrap_or(&answers.primary);
        let lines = [format!("{}@{host}", answers.user), answers.address.to_string(), old.ledger.clone()];
        self.text("old-validator", &format!("{}\n{}\n", lines.join("\n"), old.tower))?;
        if old.host.is_some() {
            self.text("primary/wait-for-migration", "While this file exists, install does not start the primary.\n")?;
        }
        self.text("remote.sh", include_str!("../../../packaging/pair/remote.sh"))?;
        self.text("history.sh", crate::folder::HISTORY_SCRIPT)?;
        let program = std::env::current_exe().unwrap_or_else(|_| "validator".into());
        for (name, command) in [("copy", "copy"), ("install", "install"), ("check", "check-machines")] {
            let script =
                include_str!("../../../packaging/pair/call").replace("@NAME@", name).replace("@COMMAND@", command);
            self.script(name, &script.replace("@PROGRAM@", &quote(&program.to_string_lossy())))?;
        }
        self.script("migrate", include_str!("../../../packaging/pair/migrate"))
    }

    fn etcd(&self, machines: &[(&str, &str)], timing: &Timing) -> Result<(), Failure> {
        certs::make(&CertsInitArgs {
            dir: self.at.join(CERTS),
            members: machines.iter().map(|(_, host)| (*host).to_owned()).collect(),
            machines: VALIDATORS.map(str::to_owned).to_vec(),
            days: 365,
            ca_days: 3_650,
            force: false,
        })?;
        let token = format!("tandem-{}", random_instance_id());
        for (number, (name, _)) in (1..).zip(machines) {
            self.text(&format!("{name}/etcd/default"), &etcd_defaults(name, machines, &token, timing))?;
            self.link(&format!("{name}/etcd/etcd-ca.pem"), &certificate("etcd-ca"))?;
            self.link(&format!("{name}/etcd/member.pem"), &certificate(&format!("etcd-{number}")))?;
            self.link(&format!("{name}/etcd/member-key.pem"), &certificate(&format!("etcd-{number}-key")))?;
        }
        Ok(())
    }

    fn validator(&self, name: &str, answers: &Answers, settings: &Settings) -> Result<(), Failure> {
        let file = |file: &str| format!("{name}/tandem/{file}");
        let is_primary = name == VALIDATORS[0];
        self.text(&file("validator.toml"), &validator_toml(answers, is_primary, settings))?;
        self.text(&file("flags"), "FLAGS=--config /etc/tandem/validator.toml\n")?;
        self.text(&format!("{name}/sysctl.conf"), include_str!("../../../packaging/tandem-validator.sysctl"))?;
        let (authority, pair) = match &answers.etcd {
            Etcd::New { .. } => (certificate("etcd-ca"), [certificate(name), certificate(&format!("{name}-key"))]),
            Etcd::Existing { authority, certificate, key, .. } => {
                (authority.clone(), [certificate.clone(), key.clone()])
            }
        };
        self.link(&file("etcd-ca.pem"), &authority)?;
        self.link(&file("validator.pem"), &pair[0])?;
        self.link(&file("validator-key.pem"), &pair[1])?;
        self.link(&file("validator-keypair.json"), &answers.identity)?;
        for (index, voter) in answers.voters.iter().enumerate() {
            self.link(&file(&voter_file(index)), voter)?;
        }
        for (installed_name, source) in &answers.copied {
            self.link(&file(installed_name), source)?;
        }
        if !is_primary {
            self.link(&file(SECONDARY_KEYPAIR), &self.secondary_identity(answers)?)?;
        }
        validate::before_copying(&self.at.join(name).join("tandem"), self.check).map_err(|failure| Failure {
            what: format!("the {name} could not start with these flags: {}", failure.what),
            ..failure
        })
    }

    /// Returns the path to symlink as the secondary's unstaked identity keypair, which it generates if none was given.
    fn secondary_identity(&self, answers: &Answers) -> Result<PathBuf, Failure> {
        if let Some(given) = &answers.secondary_identity {
            return Ok(given.clone());
        }
        tandem_identity::write_keypair_file(&Keypair::new(), &self.at.join(SECONDARY_KEYPAIR))
            .map_err(|error| Failure::caused(Status::Failed, &error))?;
        Ok(Path::new("../..").join(SECONDARY_KEYPAIR))
    }

    fn text(&self, name: &str, text: &str) -> Result<(), Failure> {
        let path = self.ready(name)?;
        write_durably(&path, text.as_bytes()).map_err(|error| Failure::caused(Status::Failed, &error))
    }

    fn script(&self, name: &str, text: &str) -> Result<(), Failure> {
        self.text(name, text)?;
        let path = self.at.join(name);
        fs::set_permissions(&path, Permissions::from_mode(0o700)).map_err(|error| named(&path, &error))
    }

    /// Creates a symbolic link, so that each key is stored only once.
    fn link(&self, name: &str, to: &Path) -> Result<(), Failure> {
        let path = self.ready(name)?;
        symlink(to, &path).map_err(|error| named(&path, &error))
    }

    fn ready(&self, name: &str) -> Result<PathBuf, Failure> {
        let path = self.at.join(name);
        let folder = path.parent().unwrap_or(&self.at);
        fs::create_dir_all(folder).map_err(|error| named(folder, &error))?;
        Ok(path)
    }
}

/// Returns the path of a certificate, relative to a subfolder of a machine's folder.
fn certificate(name: &str) -> PathBuf {
    Path::new("../..").join(CERTS).join(format!("{name}.pem"))
}

fn named(path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("{}: {error}", path.display()))
}

/// Returns report lines for the keypairs, and for each validator flag that was kept, changed, dropped or added.
fn decisions(answers: &Answers, old: &OldFlags, [primary, secondary]: &[Settings; 2]) -> Vec<String> {
    let mut lines = vec![
        format!("Identity: {} ({})", answers.address, answers.identity.display()),
        format!("Vote account: {}", answers.vote_account),
    ];
    lines.extend(answers.voters.iter().map(|voter| format!("Authorized voter: {}", voter.display())));
    lines.push("\nBoth validators:".to_owned());
    let is_same = |(name, value): &(&String, &toml::Value)| secondary.kept.get(*name) == Some(*value);
    let kept: Vec<String> = primary.kept.iter().filter(is_same).map(|(name, _)| format!("--{name}")).collect();
    if !kept.is_empty() {
        lines.push(format!("  kept {}", kept.join(" ")));
    }
    let is_shared = |note: &&String| primary.notes.contains(note) && secondary.notes.contains(note);
    let shared = old.notes.iter().chain(&answers.notes).chain(primary.notes.iter().filter(is_shared));
    lines.extend(shared.map(|note| format!("  {note}")));
    for (name, settings) in VALIDATORS.into_iter().zip([primary, secondary]) {
        let mut own = settings.notes.iter().filter(|note| !is_shared(note)).peekable();
        if own.peek().is_some() {
            lines.push(format!("Only the {name}:"));
            lines.extend(own.map(|note| format!("  {note}")));
        }
    }
    lines
}

fn next_steps(dir: &Path, answers: &Answers) -> Vec<String> {
    let dir = quote(&dir.to_string_lossy());
    let mut lines = vec![
        format!("\n{dir}/ has a folder for each machine. It holds keys: keep it private."),
        "Install etcd-server on each machine, and the Tandem package on the two validators. Then run:\n".to_owned(),
        format!("  {dir}/install    check the files on each machine over ssh, install them, and start the services"),
    ];
    if let Some(host) = &answers.old_validator.host {
        lines.push(format!("  {dir}/migrate    move the identity from the old validator on {host}"));
    }
    lines.push(format!("  {dir}/check      check the pair from both machines\n"));
    if answers.old_validator.host.is_none() {
        lines.push(format!(
            "If this identity has voted before, the pair needs its vote history: run `{dir}/migrate USER@HOST LEDGER` \
             after install."
        ));
    }
    let with_dir = if dir == "pair" { String::new() } else { format!(" --dir {dir}") };
    lines.push(format!("From then on, `validator pair status{with_dir}` shows the machines."));
    lines.push(format!(
        "To change a flag, edit both files {dir}/*/tandem/validator.toml and run `validator pair apply{with_dir}`."
    ));
    lines.push(format!(
        "Each machine has firewall rules in nftables.conf. `validator pair apply --firewall{with_dir}` loads them."
    ));
    if let Etcd::New { .. } = answers.etcd {
        lines.push(format!("Within 365 days, run `validator pair apply --renew-certificates{with_dir}`."));
    }
    lines
}

/// Says how to add the authorized voters whose key files are not on this machine.
fn left_to_do(dir: &Path, answers: &Answers) -> Vec<String> {
    if answers.missing_voters.is_empty() {
        return Vec::new();
    }
    let dir = quote(&dir.to_string_lossy());
    let mut lines = vec!["\nLeft to do: add each authorized voter whose key file could not be read here.".to_owned()];
    lines.extend(answers.missing_voters.iter().map(|reason| format!("  {reason}")));
    lines.push(format!(
        "Unless that key is the identity, the pair CANNOT VOTE without it. Do one of these:\n  \
         Copy the key file to this machine, remove {dir}/, and run this command again with --authorized-voter FILE.\n  \
         Or install, and then run `validator pair add-voter FILE` where the key file is.\n\
         {dir}/check compares the keys with the vote account."
    ));
    lines
}

const CERTS: &str = "certs";
const VALIDATORS: [&str; 2] = ["primary", "secondary"];
const SECONDARY_KEYPAIR: &str = "secondary-validator-keypair.json";
