//! `validator pair init`: a folder for each machine, and the commands that bring them there.

use {
    super::{
        answers::{Answers, Etcd},
        machine::{etcd_defaults, validator_toml},
    },
    crate::{
        args::{CertsInitArgs, Cli, PairInitArgs},
        commands::certs,
        flags_file::{expand, flags_in, to_toml},
    },
    clap::Parser,
    std::{
        fs::{self, Permissions},
        os::unix::fs::{PermissionsExt, symlink},
        path::{Path, PathBuf},
    },
    tandem_env::{
        exit::{Failure, Status},
        random_instance_id, write_durably,
    },
    tandem_types::Keypair,
};

/// Writes the folder whole, or not at all.
pub fn init(args: &PairInitArgs) -> Result<(), Failure> {
    if args.dir.exists() {
        return Err(Failure::refused(format!("{} is there already", args.dir.display())).remedy(format!(
            "name another with --dir; for new certificates: validator certs renew --dir {}, then copy and install again",
            args.dir.join(CERTS).display()
        )));
    }
    let answers = Answers::of(args)?;
    let more = args.flags.as_deref().map(own_flags).transpose()?.unwrap_or_default();
    // Whole or not at all: what is half made would be taken for a pair.
    let unfinished = args.dir.with_extension("unfinished");
    let folder = Folder { at: unfinished.clone(), last: args.dir.clone() };
    if unfinished.exists() {
        // Of a run that was ended.
        fs::remove_dir_all(&unfinished).map_err(|error| named(&unfinished, &error))?;
    }
    fs::create_dir_all(&unfinished).map_err(|error| named(&unfinished, &error))?;
    let written = folder.write(args, &answers, &more);
    let finished = written.and_then(|()| fs::rename(&unfinished, &args.dir).map_err(|error| named(&args.dir, &error)));
    if finished.is_err() {
        let _the_first_error_is_told = fs::remove_dir_all(&unfinished);
    }
    finished?;
    tell(&args.dir, &answers);
    Ok(())
}

struct Folder {
    at: PathBuf,
    /// Where it will lie.
    last: PathBuf,
}

impl Folder {
    fn write(&self, args: &PairInitArgs, answers: &Answers, more: &str) -> Result<(), Failure> {
        fs::set_permissions(&self.at, Permissions::from_mode(0o700)).map_err(|error| named(&self.at, &error))?;
        let machines = answers.machines();
        let secondary = match &args.secondary_identity {
            Some(path) => path.canonicalize().map_err(|error| named(path, &error))?,
            None => {
                let path = self.at.join(SECONDARY_KEYPAIR);
                tandem_identity::write_keypair_file(&Keypair::new(), &path)
                    .map_err(|error| Failure::caused(Status::Failed, &error))?;
                Path::new("../..").join(SECONDARY_KEYPAIR)
            }
        };
        if let Etcd::New { .. } = answers.etcd {
            certs::make(&CertsInitArgs {
                dir: self.at.join(CERTS),
                members: machines.iter().map(|(_, host)| (*host).to_owned()).collect(),
                machines: VALIDATORS.map(str::to_owned).to_vec(),
                days: 365,
                ca_days: 3_650,
                force: false,
            })?;
        }
        let token = format!("tandem-{}", random_instance_id());
        for (number, (name, _)) in (1..).zip(&machines) {
            self.script(&format!("{name}/install"), include_str!("../../../../packaging/pair/machine"))?;
            if let Etcd::New { .. } = answers.etcd {
                self.text(&format!("{name}/etcd/default"), &etcd_defaults(name, &machines, &token))?;
                for (link, file) in [("etcd-ca", "etcd-ca"), ("member", &format!("etcd-{number}"))] {
                    self.link(&format!("{name}/etcd/{link}.pem"), &certificate(file))?;
                }
                self.link(&format!("{name}/etcd/member-key.pem"), &certificate(&format!("etcd-{number}-key")))?;
            }
            if VALIDATORS.contains(name) {
                self.validator(name, answers, &secondary, more)?;
            }
        }
        let places = machines.iter().map(|(name, host)| format!("{name} {}@{host}\n", args.user));
        self.text("machines", &places.collect::<String>())?;
        for (name, script) in [
            ("copy", include_str!("../../../../packaging/pair/copy")),
            ("install", include_str!("../../../../packaging/pair/install")),
            ("check", include_str!("../../../../packaging/pair/check")),
        ] {
            self.script(name, script)?;
        }
        Ok(())
    }

    fn validator(&self, name: &str, answers: &Answers, secondary: &Path, more: &str) -> Result<(), Failure> {
        let file = |file: &str| format!("{name}/tandem/{file}");
        let is_primary = name == VALIDATORS[0];
        self.text(&file("validator.toml"), &validator_toml(answers, is_primary, more))?;
        self.text(&file("flags"), "FLAGS=--config /etc/tandem/validator.toml\n")?;
        let (authority, pair) = match &answers.etcd {
            Etcd::New { .. } => (certificate("etcd-ca"), [certificate(name), certificate(&format!("{name}-key"))]),
            Etcd::There { authority, certificate, key, .. } => (authority.clone(), [certificate.clone(), key.clone()]),
        };
        self.link(&file("etcd-ca.pem"), &authority)?;
        self.link(&file("validator.pem"), &pair[0])?;
        self.link(&file("validator-key.pem"), &pair[1])?;
        self.link(&file("validator-keypair.json"), &answers.identity)?;
        if !is_primary {
            self.link(&file(SECONDARY_KEYPAIR), secondary)?;
        }
        // As the start will read it.
        let written = self.at.join(file("validator.toml"));
        let words = ["validator".into(), "--config".into(), written.into_os_string()];
        let wrong = |error: String| {
            let place = self.last.join(file("validator.toml"));
            Failure::usage(format!("{}: {error}", place.display())).remedy("correct the flags that were given")
        };
        let words = expand(words.to_vec()).map_err(|failure| wrong(failure.what))?;
        Cli::try_parse_from(words).map(drop).map_err(|error| wrong(error.to_string()))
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

    /// Keys lie in one place only.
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

/// From a machine's folder.
fn certificate(name: &str) -> PathBuf {
    Path::new("../..").join(CERTS).join(format!("{name}.pem"))
}

/// The lines of the operator's own flags that the pair does not decide.
fn own_flags(file: &Path) -> Result<String, Failure> {
    let text =
        tandem_limits::read_text(file).map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?;
    let is_toml = file.extension().is_some_and(|extension| extension == "toml");
    let text = if is_toml { text } else { to_toml(flags_in(file, &text)?)? };
    let table: toml::Table = text.parse().map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?;
    // Tables are for people, and there is one for these.
    let flags = table.into_iter().flat_map(|(name, value)| match value {
        toml::Value::Table(subject) => subject.into_iter().collect(),
        single => vec![(name, single)],
    });
    let is_own = |(name, _): &(String, _)| !DECIDED.contains(&name.as_str()) && !name.starts_with("etcd-");
    Ok(flags.filter(is_own).map(|(name, value)| format!("{name} = {value}\n")).collect())
}

fn named(path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("{}: {error}", path.display()))
}

fn tell(dir: &Path, answers: &Answers) {
    let dir = dir.display();
    println!("{dir}/ has a folder for each machine. It holds keys: keep it to yourself, and off the machines.\n");
    println!(
        "First, on each machine: apt install etcd-server; on the two validators the package of Tandem, too. Then, here:\n"
    );
    println!("  {dir}/copy       bring each machine its folder, by ssh");
    println!("  {dir}/install    put everything in its place there, and start it");
    println!("  {dir}/check      look at the pair from both machines\n");
    println!(
        "The flags of a validator are in {dir}/primary/tandem/validator.toml and {dir}/secondary/tandem/validator.toml: change them there, copy and install."
    );
    if let Etcd::New { .. } = answers.etcd {
        println!(
            "Certificates expire in 365 days: `validator certs renew --dir {dir}/{CERTS}`, copy, install; nothing restarts."
        );
    }
}

const CERTS: &str = "certs";
const VALIDATORS: [&str; 2] = ["primary", "secondary"];
const SECONDARY_KEYPAIR: &str = "secondary-validator-keypair.json";
/// By the answers.
const DECIDED: [&str; 8] = [
    "identity",
    "vote-account",
    "authorized-voter",
    "no-check-vote-account",
    "entrypoint",
    "tower-storage",
    "tower",
    "config",
];
