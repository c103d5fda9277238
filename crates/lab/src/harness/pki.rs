//! Issues certificates for etcd and its clients from a throwaway certificate authority.

use {
    std::{
        error::Error,
        fs,
        net::IpAddr,
        os::unix::fs::PermissionsExt,
        path::{Path, PathBuf},
        time::{Duration, SystemTime, UNIX_EPOCH},
    },
    tandem_env::exit::Failure,
    tandem_etcd::authority::{Authority, Leaf, Validity},
};

pub struct Pki {
    pub ca: PathBuf,
    pub server: CertFiles,
    pub client: CertFiles,
    /// A client certificate that expired on 1 January 2021.
    pub expired: CertFiles,
    folder: PathBuf,
    /// The certificate authority. Its key stays in memory, because these certificates are never renewed.
    authority: Authority,
    names: Vec<String>,
}

pub struct CertFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Pki {
    /// Creates a new authority and its certificates in `folder`.
    pub fn create(folder: &Path) -> Result<Self, Failure> {
        Self::create_for(folder, &[])
    }

    /// Creates a new authority and its certificates in `folder`, valid for this machine and for `hosts`.
    pub fn create_for(folder: &Path, hosts: &[IpAddr]) -> Result<Self, Failure> {
        let failed =
            |error: &dyn Error| Failure::failed(format!("making certificates in {}: {error}", folder.display()));
        fs::create_dir_all(folder).map_err(|error| failed(&error))?;
        let (authority, _key) = Authority::create("tandem playground CA", DAYS).map_err(|error| failed(&error))?;
        let ca = folder.join("ca.pem");
        fs::write(&ca, &authority.certificate).map_err(|error| failed(&error))?;
        let mut names = ["localhost", "127.0.0.1", ELSEWHERE].map(str::to_owned).to_vec();
        names.extend(hosts.iter().map(IpAddr::to_string));
        let issue = |file: &str, valid: Validity| issue(&authority, folder, file, &names, valid);
        Ok(Self {
            server: issue("etcd", Validity::days(DAYS))?,
            client: issue("validator", Validity::days(DAYS))?,
            expired: issue("validator-expired", long_over())?,
            ca,
            folder: folder.to_owned(),
            authority,
            names,
        })
    }

    /// Issues a certificate that lasts for `span`, and writes or replaces `FILE.pem` and `FILE-key.pem`.
    pub fn issue(&self, file: &str, span: Duration) -> Result<CertFiles, Failure> {
        issue(&self.authority, &self.folder, file, &self.names, Validity::lasting(span))
    }
}

/// Issues a certificate for both server and client use, because etcd members are also each other's clients.
fn issue(
    authority: &Authority,
    folder: &Path,
    file: &str,
    names: &[String],
    valid: Validity,
) -> Result<CertFiles, Failure> {
    let pair = CertFiles { cert: folder.join(format!("{file}.pem")), key: folder.join(format!("{file}-key.pem")) };
    let make = || -> Result<(), Box<dyn Error>> {
        let leaf = Leaf { common_name: file.to_owned(), names: names.to_vec(), server: true, valid };
        let issued = authority.issue(&leaf)?;
        fs::write(&pair.cert, issued.certificate)?;
        fs::write(&pair.key, issued.key)?;
        fs::set_permissions(&pair.key, fs::Permissions::from_mode(0o600))?;
        Ok(())
    };
    make().map_err(|error| Failure::failed(format!("making {}: {error}", pair.cert.display())))?;
    Ok(pair)
}

fn long_over() -> Validity {
    let years_2020_and_2021 = [1_577_836_800, 1_609_459_200];
    let [from, until]: [SystemTime; 2] = years_2020_and_2021.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds));
    Validity { from, until }
}

/// A host name that does not resolve, for testing an etcd client whose expected TLS name differs from etcd's address.
pub const ELSEWHERE: &str = "etcd.test";
/// The test certificates' lifetime in days. It is long because a user may keep a `validator dev` cluster's folder.
const DAYS: u32 = 3_650;
