//! Keeps a connection to the engine's nearest region on a thread of its own, and runs sessions over it.
//!
//! The connection needs no login, so the standby of a pair has it too, and a new owner loses no time.

use {
    crate::{
        Authority, EngineError, EngineUrl, Event,
        calls::connect,
        regions::{self, Region},
        session::Driver,
    },
    std::{io, net::SocketAddr, time::Duration},
    tokio::{
        runtime::{self, Runtime},
        sync::{mpsc, watch},
        time::sleep,
    },
};

/// Holds the settings of a [`Client`].
pub struct ClientSetup {
    pub url: EngineUrl,
    /// The client asks `url` for the engine's regions, and uses the nearest.
    pub chooses_region: bool,
    /// A session ends if the builder asks for a larger share of the tips.
    pub builder_percent_max: u64,
    /// Says whether an address that the engine names may be used.
    pub allows_address: Box<dyn Fn(SocketAddr) -> bool + Send + Sync>,
    /// Is called after each event, and after each change of the connection.
    pub wake: Box<dyn Fn() + Send + Sync>,
}

/// Describes the connection, which says nothing about a login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Connection {
    /// The first attempt has not ended.
    Opening,
    /// This region has answered.
    Open(EngineUrl),
    /// The last attempt has failed, and the next one follows.
    Failed(EngineError),
}

/// Connects until it is dropped. Dropping it does not wait.
pub struct Client {
    runtime: Option<Runtime>,
    logins: mpsc::UnboundedSender<LoginRequest>,
    connection: watch::Receiver<Connection>,
}

/// Receives the events of one login. Dropping it closes the streams and forgets the tokens.
pub struct Session(mpsc::Receiver<Event>);

struct LoginRequest {
    authority: Box<dyn Authority>,
    events: mpsc::Sender<Event>,
}

impl Client {
    /// Starts the client's thread.
    pub fn start(setup: ClientSetup) -> io::Result<Self> {
        let mut builder = runtime::Builder::new_multi_thread();
        let runtime =
            builder.worker_threads(1).max_blocking_threads(8).thread_name("engine-io").enable_all().build()?;
        let ((logins, requests), (state, connection)) =
            (mpsc::unbounded_channel(), watch::channel(Connection::Opening));
        runtime.spawn(Connector { setup, requests, state }.run());
        Ok(Self { runtime: Some(runtime), logins, connection })
    }

    /// Returns the state of the connection.
    pub fn connection(&self) -> Connection {
        self.connection.borrow().clone()
    }

    /// Logs in as soon as a region has answered. The session before it must have been dropped.
    pub fn log_in(&self, authority: Box<dyn Authority>) -> Session {
        let (events, session) = mpsc::channel(EVENTS_WAITING_MAX);
        let _the_connector_lives_as_long_as_the_client = self.logins.send(LoginRequest { authority, events });
        Session(session)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Session {
    /// Returns the next event, without waiting.
    pub fn next_event(&mut self) -> Option<Event> {
        self.0.try_recv().ok()
    }
}

struct Connector {
    setup: ClientSetup,
    requests: mpsc::UnboundedReceiver<LoginRequest>,
    state: watch::Sender<Connection>,
}

impl Connector {
    /// Tries the regions in their order, and ranks them anew after the last one.
    async fn run(mut self) {
        let mut delay = Duration::ZERO;
        loop {
            for region in regions::ranked(&self.setup).await {
                let error = self.stay_at(&region).await;
                if matches!(self.publish(Connection::Failed(error)), Connection::Open(_)) {
                    delay = Duration::ZERO;
                }
            }
            sleep(delay).await;
            delay = (2 * delay).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        }
    }

    /// Serves logins at one region, until it stops answering or fails a login.
    async fn stay_at(&mut self, region: &Region) -> EngineError {
        let channel = match connect(&region.url).await {
            Ok(channel) => channel,
            Err(error) => return error,
        };
        let mut probe_in = Duration::ZERO;
        loop {
            let probe = async {
                sleep(probe_in).await;
                regions::probe(&channel).await
            };
            let LoginRequest { authority, events } = tokio::select! {
                Some(request) = self.requests.recv() => request,
                answer = probe => match answer {
                    Ok(()) => {
                        self.publish(Connection::Open(region.url.clone()));
                        probe_in = PROBE_EVERY;
                        continue;
                    }
                    Err(error) => return error,
                },
            };
            let (setup, authority, is_accepted) = (&self.setup, &*authority, watch::Sender::new(false));
            let driver = Driver { setup, region, channel: &channel, authority, events: &events, is_accepted };
            let announce = async {
                if driver.is_accepted.subscribe().wait_for(|is_accepted| *is_accepted).await.is_ok() {
                    self.publish(Connection::Open(region.url.clone()));
                }
                events.closed().await;
            };
            probe_in = Duration::ZERO;
            let Err(error) = tokio::select! {
                biased;
                () = announce => continue,
                ended = driver.run() => ended,
            };
            driver.send(Event::Ended(error.clone())).await;
            if !*driver.is_accepted.borrow() && !matches!(error, EngineError::NotSigned(_)) {
                return error;
            }
        }
    }

    /// Returns the state before.
    fn publish(&self, connection: Connection) -> Connection {
        let before = self.state.send_replace(connection);
        (self.setup.wake)();
        before
    }
}

/// A message has up to 4 MiB, and several times that once it is decoded.
const EVENTS_WAITING_MAX: usize = 2;
/// A probe also reopens a connection that the engine has closed.
const PROBE_EVERY: Duration = Duration::from_secs(30);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
