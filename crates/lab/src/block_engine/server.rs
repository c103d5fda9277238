//! A mock Jito block engine on loopback. Like a real one, it ends a validator's older streams at a new login.

use {
    super::tip_programs::BUILDER,
    futures_util::stream::{self, BoxStream},
    prost::Message,
    std::{
        convert::Infallible,
        net::Ipv4Addr,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::{Duration, Instant},
    },
    tandem_block_engine::messages::{
        self, BuilderFeeResponse, Bundle, BundleUuid, BundlesResponse, ChallengeRequest, ChallengeResponse,
        EndpointsResponse, Packet, PacketsResponse, RefreshRequest, Timestamp, Token, TokensRequest, TokensResponse,
    },
    tandem_env::{exit::Failure, wall_clock},
    tandem_types::{Pubkey, Signature, verify_signature},
    tokio::{runtime::Runtime, sync::mpsc},
    tonic::{
        Request, Response, Status,
        body::Body,
        codegen::http,
        server::Grpc,
        transport::{Server, server::TcpIncoming},
    },
    tonic_prost::ProstCodec,
    tower::service_fn,
};

/// A mock block engine, which serves until it is dropped.
pub struct Engine {
    pub url: String,
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

/// The mock block engine's settings, and its record of the calls that it has received.
#[derive(Default)]
pub struct State {
    /// The block builder's commission on tips, in percent.
    pub percent: u64,
    /// Each call is answered this late, as if it had crossed a network.
    pub round_trip: Duration,
    /// Access tokens live this many seconds, and refresh tokens four times as long.
    pub token_seconds: u64,
    /// The mock engine's answer to a request for its endpoints. With `None`, that request is unimplemented.
    pub endpoints: Option<EndpointsResponse>,
    pub is_down: bool,
    /// The block builder's account that the mock engine reports instead of the default one.
    pub builder: Option<Pubkey>,
    pub calls: usize,
    pub logins: Vec<Pubkey>,
    pub refreshes: usize,
    /// The time at which each stream of bundles was opened.
    pub subscriptions: Vec<Instant>,
    challenge: String,
    /// The open stream of bundles to the validator. Like `packets`, it ends when it is dropped.
    pub bundles: Option<mpsc::Sender<BundlesResponse>>,
    pub packets: Option<mpsc::Sender<PacketsResponse>>,
}

impl Engine {
    /// Starts the mock block engine on a free loopback port.
    pub fn start() -> Result<Self, Failure> {
        let failed = |error: std::io::Error| Failure::failed(format!("starting the block engine: {error}"));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(failed)?;
        let incoming =
            runtime.block_on(async { TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into()) }).map_err(failed)?;
        let url = format!("http://{}", incoming.local_addr().map_err(failed)?);
        let state = Arc::new(Mutex::new(State { percent: 5, token_seconds: 1_800, ..State::default() }));
        let served = state.clone();
        let service = service_fn(move |request| route(served.clone(), request));
        runtime.spawn(Server::builder().serve_with_incoming(service, incoming.with_nodelay(Some(true))));
        Ok(Self { url, state, _runtime: runtime })
    }

    /// Locks the mock block engine's settings and its record of calls.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Sends a bundle to the validator that is logged in. Returns false if there is none, or it does not keep up.
    pub fn send(&self, transactions: &[Vec<u8>]) -> bool {
        let packets = transactions.iter().map(|data| Packet { data: data.clone() }).collect();
        let message = BundlesResponse { bundles: vec![BundleUuid { bundle: Some(Bundle { packets }) }] };
        self.state().bundles.as_ref().is_some_and(|stream| stream.try_send(message).is_ok())
    }
}

impl State {
    fn challenge(&mut self, request: Request<ChallengeRequest>) -> Result<ChallengeResponse, Status> {
        if request.get_ref().role != messages::VALIDATOR_ROLE {
            return Err(Status::invalid_argument("only validators log in here"));
        }
        self.challenge = format!("{:09}", rand::random_range(0..1_000_000_000));
        Ok(ChallengeResponse { challenge: self.challenge.clone() })
    }

    fn log_in(&mut self, request: Request<TokensRequest>) -> Result<TokensResponse, Status> {
        let TokensRequest { challenge: text, client_pubkey, signed_challenge } = request.into_inner();
        let is_signed = |key: &Pubkey| {
            let signature = Signature::try_from(&signed_challenge[..]);
            text == format!("{key}-{}", self.challenge)
                && signature.is_ok_and(|it| verify_signature(&it, key, text.as_bytes()))
        };
        let identity = Pubkey::try_from(client_pubkey).ok().filter(is_signed);
        self.logins.push(identity.ok_or_else(|| Status::permission_denied("the challenge is not signed"))?);
        Ok(TokensResponse { access_token: self.token(1), refresh_token: self.token(4) })
    }

    fn refresh(&mut self, _: Request<RefreshRequest>) -> Result<TokensResponse, Status> {
        self.refreshes += 1;
        Ok(TokensResponse { access_token: self.token(1), refresh_token: None })
    }

    fn token(&self, lifetimes: u64) -> Option<Token> {
        let seconds = (wall_clock().0 / 1_000 + lifetimes * self.token_seconds) as i64;
        Some(Token { value: format!("login-{}", self.logins.len()), expires_at_utc: Some(Timestamp { seconds }) })
    }

    fn authorize(&self, request: &Request<()>) -> Result<(), Status> {
        let newest = format!("Bearer login-{}", self.logins.len());
        let is_newest = request.metadata().get("authorization").is_some_and(|header| *header == newest);
        if is_newest { Ok(()) } else { Err(Status::unauthenticated("this is not the newest login")) }
    }
}

async fn route(state: Arc<Mutex<State>>, request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
    let round_trip = lock(&state).round_trip;
    tokio::time::sleep(round_trip).await;
    lock(&state).calls += 1;
    let is_down = lock(&state).is_down;
    Ok(match request.uri().path() {
        _ if is_down => Status::unavailable("").into_http(),
        messages::GENERATE_CHALLENGE => unary(&state, request, State::challenge).await,
        messages::GENERATE_TOKENS => unary(&state, request, State::log_in).await,
        messages::REFRESH_TOKEN => unary(&state, request, State::refresh).await,
        messages::GET_ENDPOINTS => {
            let list =
                |state: &mut State, _: Request<()>| state.endpoints.clone().ok_or_else(|| Status::unimplemented(""));
            unary(&state, request, list).await
        }
        messages::GET_BUILDER_FEE => {
            let fee = |state: &mut State, request: Request<()>| {
                state.authorize(&request).map(|()| BuilderFeeResponse {
                    pubkey: state.builder.unwrap_or(BUILDER).to_string(),
                    commission: state.percent,
                })
            };
            unary(&state, request, fee).await
        }
        messages::SUBSCRIBE_PACKETS => streaming(&state, request, |state, stream| state.packets = Some(stream)).await,
        messages::SUBSCRIBE_BUNDLES => {
            let keep = |state: &mut State, stream| {
                state.bundles = Some(stream);
                state.subscriptions.push(Instant::now());
            };
            streaming(&state, request, keep).await
        }
        _ => Status::unimplemented("").into_http(),
    })
}

async fn unary<Q: Message + Default + 'static, A: Message + 'static>(
    state: &Mutex<State>,
    request: http::Request<Body>,
    answer: fn(&mut State, Request<Q>) -> Result<A, Status>,
) -> http::Response<Body> {
    let service = service_fn(|request| std::future::ready(answer(&mut lock(state), request).map(Response::new)));
    Grpc::new(ProstCodec::<A, Q>::default()).unary(service, request).await
}

async fn streaming<A: Message + 'static>(
    state: &Mutex<State>,
    request: http::Request<Body>,
    keep: fn(&mut State, mpsc::Sender<A>),
) -> http::Response<Body> {
    let open = |request: Request<()>| -> Result<BoxStream<'static, Result<A, Status>>, Status> {
        let (state, (sender, mut receiver)) = (&mut lock(state), mpsc::channel(256));
        state.authorize(&request)?;
        keep(state, sender);
        Ok(Box::pin(stream::poll_fn(move |context| receiver.poll_recv(context).map(|message| message.map(Ok)))))
    };
    let service = service_fn(|request| std::future::ready(open(request).map(Response::new)));
    Grpc::new(ProstCodec::<A, ()>::default()).server_streaming(service, request).await
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
