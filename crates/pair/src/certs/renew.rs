//! `validator certs renew`: issues new certificates for the same names.

use {
    super::{AUTHORITY, files, write_pair},
    std::{
        fs,
        path::{Path, PathBuf},
    },
    tandem_config::args::CertsRenewArgs,
    tandem_env::exit::{Failure, Status},
    tandem_etcd::{
        Certificate,
        authority::{Authority, IssuedCertificate, Leaf, Validity},
    },
};

pub struct Issuer {
    pub authority: Authority,
    /// The days until the certificate authority expires. No certificate is issued for longer.
    pub days_left: u32,
}

impl Issuer {
    /// Reads the certificate authority from a folder that `validator certs init` has written.
    pub fn load(dir: &Path) -> Result<Self, Failure> {
        load(dir).map(|(issuer, _)| issuer)
    }

    /// Issues a certificate with a new key, and with the names and usages of `old`.
    pub fn renew(&self, old: &Certificate, name: &str, days: u32) -> Result<IssuedCertificate, Failure> {
        let common_name = old.common_name.clone().unwrap_or_else(|| name.to_owned());
        let valid = Validity::days(days.min(self.days_left));
        let leaf = Leaf { common_name, names: old.names.clone(), server: old.for_servers, valid };
        self.authority.issue(&leaf).map_err(|error| Failure::failed(format!("renewing {name}: {error}")))
    }
}

/// Runs `validator certs renew`.
pub fn renew(args: &CertsRenewArgs) -> Result<(), Failure> {
    let (issuer, facts) = load(&args.dir)?;
    let names = match args.names.as_slice() {
        [] => signed_here(&args.dir, &facts)?,
        given => given.to_vec(),
    };
    if names.is_empty() {
        return Err(Failure::failed(format!("{} holds no certificate of {}", args.dir.display(), facts.subject))
            .remedy("make them with `validator certs init`"));
    }
    // Read all certificates before replacing any.
    let leaves: Vec<(String, Certificate)> = names
        .into_iter()
        .map(|name| {
            let [certificate, _] = files(&args.dir, &name);
            let found = leaf(&certificate)?;
            if name == AUTHORITY || found.issuer != facts.subject {
                return Err(Failure::refused(format!("{} was not issued by {}", certificate.display(), facts.subject))
                    .remedy("renew it with the authority that issued it"));
            }
            Ok((name, found))
        })
        .collect::<Result<_, Failure>>()?;
    for (name, old) in leaves {
        let days = issuer.days_left.min(args.days);
        if days < args.days {
            println!("note: the authority itself expires in {days} days, and {name} with it");
        }
        write_pair(&args.dir, &name, &issuer.renew(&old, &name, days)?)?;
        println!(
            "Renewed {} (it would have expired in {} days, now in {days})",
            files(&args.dir, &name)[0].display(),
            (old.not_after - now()) / 86_400
        );
    }
    println!("Copy each certificate and its key to their machine. Validators and etcd use them without a restart.");
    Ok(())
}

fn load(dir: &Path) -> Result<(Issuer, Certificate), Failure> {
    let [certificate, key] = files(dir, AUTHORITY);
    let read = |path: &PathBuf| {
        tandem_env::limits::read_text(path).map_err(|error| {
            Failure::usage(format!("{}: {error}", path.display())).remedy(
                "name the folder that `validator certs init` wrote with --dir; renewing needs the authority's key",
            )
        })
    };
    let facts = leaf(&certificate)?;
    if facts.days_left() < 0 {
        return Err(Failure::refused(format!("the authority {} expired on {}", certificate.display(), facts.expires))
            .remedy(
                "make a new one with `validator certs init --force`, and give its etcd-ca.pem to every machine first",
            ));
    }
    let authority = Authority::load(read(&certificate)?, &read(&key)?)
        .map_err(|error| Failure::usage(format!("{} with {}: {error}", certificate.display(), key.display())))?;
    Ok((Issuer { authority, days_left: u32::try_from(facts.days_left()).unwrap_or(0) }, facts))
}

fn leaf(path: &Path) -> Result<Certificate, Failure> {
    let found = Certificate::read(path).map_err(|error| Failure::caused(Status::Usage, &error))?;
    found.into_iter().next().ok_or_else(|| Failure::usage(format!("{} holds no certificate", path.display())))
}

/// Returns the sorted names of the certificates in `dir` that `authority` issued and that have a key file.
fn signed_here(dir: &Path, authority: &Certificate) -> Result<Vec<String>, Failure> {
    let entries = fs::read_dir(dir).map_err(|error| Failure::usage(format!("{}: {error}", dir.display())))?;
    let mut names: Vec<String> = entries
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter_map(|name| name.strip_suffix(".pem").map(str::to_owned))
        .filter(|name| name != AUTHORITY && files(dir, name).iter().all(|path| path.exists()))
        .filter(|name| leaf(&files(dir, name)[0]).is_ok_and(|found| found.issuer == authority.subject))
        .collect();
    names.sort();
    Ok(names)
}

fn now() -> i64 {
    i64::try_from(tandem_env::wall_clock().0 / 1_000).unwrap_or(i64::MAX)
}
