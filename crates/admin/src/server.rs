//! The server of the admin socket.

use {
    super::{
        framing::{Frame, take_frame},
        methods::methods,
        secret::{Buffer, KEY_TEXT, take_key},
        startup::{self, Startup},
        usable_socket_path,
    },
    crate::context::AdminContext,
    jsonrpsee::Methods,
    std::{
        fs,
        os::unix::fs::PermissionsExt,
        path::{Path, PathBuf},
        sync::Arc,
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_net::connection_limit::{Activity, ConnectionLimit, Room},
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{UnixListener, UnixStream},
        runtime::Handle,
        task::JoinHandle,
        time::{Instant, timeout, timeout_at},
    },
    tracing::{debug, warn},
    zeroize::{Zeroize, Zeroizing},
};

/// The time that a client gets to finish a request that it has begun, or to read a reply.
const IO_TIMEOUT: Duration = Duration::from_secs(10);

const STARTUP_CONNECTIONS_MAX: usize = 8;

/// The size of the subscription buffer, which jsonrpsee requires although no method subscribes.
const SUBSCRIPTION_MESSAGES: usize = 1;

/// The running admin server. Dropping it removes the socket file.
#[doc(alias("AdminRpc", "AdminRpcImpl", "admin_rpc_service"))]
pub struct AdminServer {
    path: PathBuf,
    accepting: JoinHandle<()>,
}

struct Service {
    methods: Methods,
    /// The startup progress to report. It is set only while the validator is starting.
    startup: Option<Startup>,
}

impl AdminServer {
    /// Listens on `<ledger>/admin.rpc` with mode 0600. It replaces an old socket file, which is safe because this
    /// process has locked the ledger. Beyond `connections_max` connections, the longest idle one is closed.
    pub fn start(
        ledger: &Path,
        context: AdminContext,
        connections_max: usize,
        runtime: &Handle,
    ) -> Result<Self, Failure> {
        Self::listen(ledger, Service { methods: methods(context).into(), startup: None }, connections_max, runtime)
    }

    /// Starts an admin server for use during startup, which reports the startup progress and refuses other requests.
    pub fn start_for_startup(ledger: &Path, startup: Startup, runtime: &Handle) -> Result<Self, Failure> {
        let service = Service { methods: startup::methods(startup.clone()).into(), startup: Some(startup) };
        Self::listen(ledger, service, STARTUP_CONNECTIONS_MAX, runtime)
    }

    fn listen(ledger: &Path, service: Service, connections_max: usize, runtime: &Handle) -> Result<Self, Failure> {
        let path = usable_socket_path(ledger)?;
        let failure = |what: &str, error: std::io::Error| {
            Failure::failed(format!("{what} {}: {error}", path.display()))
                .remedy("check that this user may write the ledger folder")
        };
        if path.exists() {
            fs::remove_file(&path).map_err(|error| failure("removing the stale admin socket", error))?;
        }
        let _guard = runtime.enter();
        let listener = UnixListener::bind(&path).map_err(|error| failure("listening on the admin socket", error))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))
            .map_err(|error| failure("restricting the admin socket", error))?;
        let accepting = runtime.spawn(accept(listener, ConnectionLimit::new(connections_max), Arc::new(service)));
        Ok(Self { path, accepting })
    }
}

impl Drop for AdminServer {
    fn drop(&mut self) {
        // Nothing to do about a failure: the next start removes what is left.
        let _ = fs::remove_file(&self.path);
        self.accepting.abort();
    }
}

async fn accept(listener: UnixListener, mut connections: ConnectionLimit<()>, service: Arc<Service>) {
    // SAFETY: geteuid has no preconditions and cannot fail.
    let owner = unsafe { libc::geteuid() };
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                warn!("admin socket: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let uid = stream.peer_cred().map(|peer| peer.uid());
        if !matches!(uid, Ok(uid) if uid == owner || uid == 0) {
            warn!("admin socket: connection of another user refused");
            continue;
        }
        match connections.make_room().await {
            Room::Free => {}
            Room::Evicted => debug!("closed an idle admin connection to admit a new one"),
            Room::AllBusy => {
                warn!("admin socket: refused a connection, because all others are busy");
                continue;
            }
        }
        let service = service.clone();
        connections.insert((), |activity| async move {
            if let Err(error) = serve(stream, &activity, service).await {
                debug!("admin connection: {error}");
            }
        });
    }
}

async fn serve(mut stream: UnixStream, activity: &Activity, service: Arc<Service>) -> std::io::Result<()> {
    // Requests can contain keypairs, so both buffers are zeroed.
    let mut buffer = Buffer::default();
    let mut chunk = Zeroizing::new([0u8; 4096]);
    let mut begun: Option<Instant> = None;
    loop {
        let read = match begun {
            Some(begun) => timeout_at(begun + IO_TIMEOUT, stream.read(&mut chunk[..])).await??,
            None => stream.read(&mut chunk[..]).await?,
        };
        if read == 0 {
            return Ok(());
        }
        buffer.extend(&chunk[..read]);
        chunk[..read].zeroize();
        loop {
            match take_frame(&mut buffer) {
                Frame::Partial => break,
                Frame::Broken => {
                    let reply = r#"{"jsonrpc":"2.0","error":{"code":-32700,"message":"Parse error"},"id":null}"#;
                    return timeout(IO_TIMEOUT, stream.write_all(format!("{reply}\n").as_bytes())).await?;
                }
                Frame::Message(mut request) => {
                    activity.set_busy(true);
                    let key = take_key(&mut request);
                    let call = service.methods.raw_json_request(&request, SUBSCRIPTION_MESSAGES);
                    let reply = match KEY_TEXT.scope(key, call).await {
                        Ok((reply, _)) => reply.get().to_owned(),
                        Err(_) => r#"{"jsonrpc":"2.0","error":{"code":-32600,"message":"Invalid request"},"id":null}"#
                            .to_owned(),
                    };
                    let reply = service.startup.iter().fold(reply, |reply, startup| startup::explain(startup, reply));
                    timeout(IO_TIMEOUT, stream.write_all(format!("{reply}\n").as_bytes())).await??;
                    activity.set_busy(false);
                }
            }
        }
        begun = (!buffer.bytes().is_empty()).then(|| begun.unwrap_or_else(Instant::now));
    }
}
