//! Parses `SOLANA_METRICS_CONFIG`, and posts data points to the InfluxDB that it names.

use {
    crate::authorities,
    rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, crypto::ring, pki_types::ServerName},
    std::{
        fmt,
        io::{self, Read, Write},
        net::{TcpStream, ToSocketAddrs},
        sync::Arc,
        time::Duration,
    },
};

/// The address and credentials of an InfluxDB. Formatting it omits the user and password.
#[derive(Clone)]
pub struct Target {
    db: String,
    https: bool,
    /// The host name or IP address, without the brackets of IPv6.
    host: String,
    port: u16,
    /// The path and query of a write request, which contain the password.
    path: String,
}

impl Target {
    /// Reads `SOLANA_METRICS_CONFIG`, or returns `None` if it is unset or empty. An error never quotes the password.
    pub fn from_environment() -> Result<Option<Self>, String> {
        match std::env::var(VARIABLE) {
            Ok(text) if !text.is_empty() => {
                Self::parse(&text).map(Some).map_err(|error| format!("{VARIABLE}: {error}"))
            }
            Ok(_) | Err(std::env::VarError::NotPresent) => Ok(None),
            Err(std::env::VarError::NotUnicode(_)) => Err(format!("{VARIABLE} is not text")),
        }
    }

    /// Parses `host=URL,db=NAME,u=USER,p=PASSWORD`, in any order.
    pub fn parse(text: &str) -> Result<Self, String> {
        let [mut host, mut db, mut user, mut password] = [""; 4];
        for pair in text.split(',') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            match name {
                "host" => host = value,
                "db" => db = value,
                "u" => user = value,
                "p" => password = value,
                _ => return Err("it has a setting other than host=, db=, u= and p=".to_owned()),
            }
        }
        for (name, value) in [("host", host), ("db", db), ("u", user), ("p", password)] {
            if value.is_empty() {
                return Err(format!("{name}= is missing"));
            }
        }
        let (https, place) = match host.split_once("://") {
            Some(("https", place)) => (true, place),
            Some(("http", place)) => (false, place),
            Some(_) | None => return Err(format!("host={host} begins neither with https:// nor with http://")),
        };
        let (authority, folder) = place.split_once('/').map_or((place, ""), |(authority, folder)| (authority, folder));
        let (name, port) = match authority.rsplit_once(':') {
            // A colon inside brackets belongs to an IPv6 address.
            Some((name, port)) if !port.ends_with(']') => {
                (name, port.parse().map_err(|_| format!("host={host}: {port} is not a port"))?)
            }
            Some(_) | None => (authority, if https { 443 } else { 80 }),
        };
        let folder = folder.trim_end_matches('/');
        let folder = if folder.is_empty() { String::new() } else { format!("/{folder}") };
        let path = format!("{folder}/write?db={}&u={}&p={}&precision=n", query(db), query(user), query(password));
        Ok(Self { db: db.to_owned(), https, host: name.trim_matches(['[', ']']).to_owned(), port, path })
    }

    /// Returns the name of the database.
    pub fn db(&self) -> &str {
        &self.db
    }

    /// Posts `body` and waits for the server's status. Each network operation times out after a few seconds.
    pub(super) fn post(&self, body: &str) -> Result<(), String> {
        let tcp = self.connect().map_err(|error| format!("no connection: {error}"))?;
        if !self.https {
            return self.exchange(tcp, body);
        }
        let name = ServerName::try_from(self.host.clone()).map_err(|_| format!("{} is not a host name", self.host))?;
        let connection = ClientConnection::new(Arc::new(trust()?), name).map_err(|error| error.to_string())?;
        self.exchange(StreamOwned::new(connection, tcp), body)
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut failed = io::Error::other("the name has no address");
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, TIMEOUT) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(TIMEOUT))?;
                    stream.set_write_timeout(Some(TIMEOUT))?;
                    return Ok(stream);
                }
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    fn exchange(&self, mut stream: impl Read + Write, body: &str) -> Result<(), String> {
        let head = format!(
            "POST {} HTTP/1.1\r\nHost: {}:{}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n",
            self.path,
            self.host,
            self.port,
            body.len()
        );
        let sent = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body.as_bytes()));
        sent.and_then(|()| stream.flush()).map_err(|error| format!("not sent: {error}"))?;
        let mut answer = Vec::new();
        // Only the status line matters, so an unclean close is not an error.
        let ended = stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer);
        let answer = String::from_utf8_lossy(&answer);
        match answer.split(' ').nth(1) {
            Some(status) if status.starts_with('2') => Ok(()),
            Some(_) => Err(format!("it answers {}", answer.lines().next().unwrap_or_default())),
            None => Err(ended.map_or_else(|error| format!("no answer: {error}"), |_| "no answer".to_owned())),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InfluxDB at {}:{}", self.host, self.port)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn trust() -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities()?);
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// Percent-encodes the bytes that a URL query does not allow, as browsers do. Existing escapes stay.
fn query(text: &str) -> String {
    let mut written = String::new();
    for byte in text.bytes() {
        match byte {
            b'!' | b'$'..=b';' | b'=' | b'?'..=b'~' => written.push(char::from(byte)),
            _ => written.push_str(&format!("%{byte:02X}")),
        }
    }
    written
}

const VARIABLE: &str = "SOLANA_METRICS_CONFIG";
const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: u64 = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_agaves_variable_says() {
        let target = |text: &str| {
            let Target { https, host, port, path, .. } = Target::parse(text).unwrap();
            (https, host, port, path)
        };
        let written = "/write?db=tds&u=writer&p=secret&precision=n";
        assert_eq!(
            target("host=https://metrics.solana.com:8086,db=tds,u=writer,p=secret"),
            (true, "metrics.solana.com".into(), 8086, written.into())
        );
        assert_eq!(
            target("p=1%26=,u=b,db=c,host=http://[::1]/influx/"),
            (false, "::1".into(), 80, "/influx/write?db=c&u=b&p=1%26=&precision=n".into())
        );
    }

    #[test]
    fn what_is_wrong_with_it_is_said_without_the_password() {
        for (text, part) in [
            ("host=https://a,db=b,u=c", "p= is missing"),
            ("host=a:8086,db=b,u=c,p=secret", "neither with https://"),
            ("host=http://a:b,db=b,u=c,p=secret", "b is not a port"),
            ("host=http://a,db=b,u=c,p=one,secret", "other than host="),
        ] {
            let error = Target::parse(text).unwrap_err();
            assert!(error.contains(part) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
