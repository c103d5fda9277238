//! What `pair init` must know, from its flags or from whoever sits at the terminal; checked before anything is written.

use {
    crate::{args::PairInitArgs, commands::read_keypair},
    std::{
        io::{self, BufRead, IsTerminal, Write},
        net::IpAddr,
        path::{Path, PathBuf},
    },
    tandem_env::exit::{Failure, Status},
    tandem_types::{Pubkey, Signer},
};

pub struct Answers {
    pub primary: String,
    pub secondary: String,
    pub etcd: Etcd,
    pub identity: PathBuf,
    pub vote_account: Pubkey,
    pub entrypoints: Vec<String>,
}

pub enum Etcd {
    /// One member on each of the two machines, and one on this.
    New {
        third: String,
    },
    There {
        endpoints: Vec<String>,
        authority: PathBuf,
        certificate: PathBuf,
        key: PathBuf,
    },
}

impl Answers {
    /// Whoever sits at the terminal is asked for what the flags do not say.
    pub fn of(args: &PairInitArgs) -> Result<Self, Failure> {
        if !is_user(&args.user) {
            return Err(Failure::usage(format!("--user: {:?} is no user name", args.user))
                .remedy("name the user as whom ssh logs in, such as root or ubuntu"));
        }
        let asker = Asker { is_there: io::stdin().is_terminal() };
        let host = |flag: &str, given: &Option<String>, question: &str| {
            let host = asker.answer(flag, given.clone(), question)?;
            if is_host(&host) { Ok(host) } else { Err(no_host(flag, &host)) }
        };
        let primary = host("--primary", &args.primary, "Name or address of the machine that votes first")?;
        let secondary = host("--secondary", &args.secondary, "Name or address of the machine that stands by")?;
        let etcd = match (&args.etcd_cacert_file, &args.etcd_cert_file, &args.etcd_key_file) {
            (Some(authority), Some(certificate), Some(key)) => Etcd::There {
                endpoints: args.etcd_endpoint.clone(),
                authority: there(authority)?,
                certificate: there(certificate)?,
                key: there(key)?,
            },
            _none => Etcd::New {
                third: host(
                    "--third",
                    &args.third,
                    "Name or address of a third machine, for etcd's third member; a small one will do",
                )?,
            },
        };
        let mut hosts = vec![&primary, &secondary];
        if let Etcd::New { third } = &etcd {
            hosts.push(third);
        }
        if (1..hosts.len()).any(|index| hosts[..index].contains(&hosts[index])) {
            return Err(Failure::usage(format!("{} are not different machines", words(&hosts)))
                .remedy("what one machine loses the others must keep: name each once"));
        }
        let identity = args.identity.as_ref().map(|path| path.display().to_string());
        let identity = asker.answer("--identity", identity, "Keypair file of the identity of the vote account")?;
        read_keypair(Path::new(&identity))?;
        let account = asker.answer("--vote-account", args.vote_account.clone(), "Vote account: address or file")?;
        let entrypoints = match args.entrypoint.as_slice() {
            [] => {
                let question = "Gossip address of a node of the cluster, as HOST:PORT";
                vec![asker.answer("--entrypoint", None, question)?]
            }
            given => given.to_vec(),
        };
        if let Some(wrong) = entrypoints.iter().find(|entrypoint| !is_host_and_port(entrypoint)) {
            return Err(Failure::usage(format!("--entrypoint: {wrong:?} is not HOST:PORT"))
                .remedy("write it as entrypoint.testnet.solana.com:8001 or 10.0.0.9:8001"));
        }
        Ok(Self {
            vote_account: address(&account)?,
            identity: there(Path::new(&identity))?,
            primary,
            secondary,
            etcd,
            entrypoints,
        })
    }

    /// The machines and their hosts.
    pub fn machines(&self) -> Vec<(&'static str, &str)> {
        let third = match &self.etcd {
            Etcd::New { third } => Some(("third", third.as_str())),
            Etcd::There { .. } => None,
        };
        [("primary", self.primary.as_str()), ("secondary", &self.secondary)].into_iter().chain(third).collect()
    }
}

struct Asker {
    is_there: bool,
}

impl Asker {
    /// What was given, or what somebody types.
    fn answer(&self, flag: &str, given: Option<String>, question: &str) -> Result<String, Failure> {
        if let Some(given) = given {
            return Ok(given);
        }
        let missing = || Failure::usage(format!("{flag} is missing: {}", question.to_lowercase()));
        if !self.is_there {
            return Err(missing().remedy("give it; at a terminal it would be asked for"));
        }
        print!("{question}: ");
        io::stdout().flush().map_err(Failure::failed)?;
        let mut line = String::new();
        io::stdin().lock().read_line(&mut line).map_err(Failure::failed)?;
        match line.trim() {
            "" => Err(missing()),
            answer => Ok(answer.to_owned()),
        }
    }
}

fn no_host(flag: &str, host: &str) -> Failure {
    Failure::usage(format!("{flag}: {host:?} is neither a host name nor an address"))
        .remedy("write it as tandem-1.example or 10.0.0.1, without scheme and port")
}

/// It goes into scripts and files of other programs as it is.
fn is_host(host: &str) -> bool {
    let is_name = |host: &str| host.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-');
    host.parse::<IpAddr>().is_ok() || !host.is_empty() && !host.starts_with(['-', '.']) && is_name(host)
}

/// The name goes to ssh as an argument, where a leading dash would make it an option.
fn is_user(user: &str) -> bool {
    !user.is_empty() && !user.starts_with('-') && user.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
}

fn is_host_and_port(text: &str) -> bool {
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port != 0);
    let is_bare_host = |host: &str| is_host(&host.trim_matches(['[', ']']).replace('_', "x"));
    text.rsplit_once(':').is_some_and(|(host, port)| is_bare_host(host) && is_port(port))
}

fn address(text: &str) -> Result<Pubkey, Failure> {
    match text.parse() {
        Ok(address) => Ok(address),
        Err(_) => read_keypair(Path::new(text)).map(|keypair| keypair.pubkey()),
    }
}

/// Links to it must hold wherever they lie.
fn there(path: &Path) -> Result<PathBuf, Failure> {
    path.canonicalize()
        .map_err(|error| Failure::new(Status::Usage, format!("{}: {error}", path.display())).remedy("check that path"))
}

fn words(hosts: &[&String]) -> String {
    hosts.iter().map(|host| host.as_str()).collect::<Vec<_>>().join(", ")
}
