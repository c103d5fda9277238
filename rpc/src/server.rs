//! Listens for JSON-RPC and WebSocket clients on the RPC port, and on that port + 1, where clients expect WebSocket.

use {
    crate::{
        connections::{AdmittedStream, ConnectionLimiter},
        context::Context,
        fast_path,
        http_handler::HttpHandler,
        write_timeout::WriteTimeout,
    },
    hyper::{Method, Request, body::Incoming, header, server::conn::http1, service::service_fn},
    hyper_util::rt::TokioIo,
    jsonrpsee::server::{HttpResponse, ServerHandle, StopHandle, stop_channel},
    std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration},
    tokio::net::{TcpListener, TcpStream},
    tower::{Layer, ServiceExt},
    tower_http::cors::CorsLayer,
};

#[derive(Debug, thiserror::Error)]
#[error("listening on {address} for JSON-RPC: {source}; choose another --rpc-port (WebSocket takes the one after it)")]
pub struct ServeError {
    address: SocketAddr,
    source: std::io::Error,
}

/// A running JSON-RPC server, which stops when it is dropped.
#[doc(alias("JsonRpcService", "PubSubService"))]
pub struct RpcServer {
    handle: ServerHandle,
}

impl RpcServer {
    /// Listens on `address` and on the port after it, and keeps at most `connections_max` connections on each.
    pub async fn start(address: SocketAddr, connections_max: u32, context: Context) -> Result<Self, ServeError> {
        let pubsub_address = SocketAddr::new(address.ip(), address.port().saturating_add(1));
        Self::listen(&[address, pubsub_address], connections_max, |stop| HttpHandler::new(Arc::new(context), stop))
            .await
    }

    /// Serves what agave does without `--full-rpc-api`: a few methods, the genesis and snapshots, and no WebSocket.
    /// Calls that are posted to `operator_path`, which must be kept secret, still get every method.
    pub async fn start_minimal(
        address: SocketAddr,
        connections_max: u32,
        context: Context,
        operator_path: String,
    ) -> Result<Self, ServeError> {
        let handler = |stop| HttpHandler::new(Arc::new(context), stop).into_minimal(operator_path);
        Self::listen(&[address], connections_max, handler).await
    }

    async fn listen(
        addresses: &[SocketAddr],
        connections_max: u32,
        handler: impl FnOnce(StopHandle) -> HttpHandler,
    ) -> Result<Self, ServeError> {
        let (stop, handle) = stop_channel();
        let handler = Arc::new(handler(stop.clone()));
        for &address in addresses {
            let listener = TcpListener::bind(address).await.map_err(|source| ServeError { address, source })?;
            let limiter = ConnectionLimiter::new(usize::try_from(connections_max).unwrap_or(usize::MAX));
            tokio::spawn(accept(listener, limiter, handler.clone(), stop.clone()));
        }
        Ok(Self { handle })
    }
}

async fn accept(listener: TcpListener, limiter: ConnectionLimiter, handler: Arc<HttpHandler>, stop: StopHandle) {
    let stopped = stop.clone().shutdown();
    tokio::pin!(stopped);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut stopped => return,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!("a JSON-RPC connection: {error}");
                tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
                continue;
            }
        };
        // A response is usually one write, so Nagle's algorithm would only delay it.
        let _ = stream.set_nodelay(true);
        let Some(admitted) = limiter.admit(from.ip(), stream) else {
            tracing::debug!("a JSON-RPC connection was refused at the connection limit");
            continue;
        };
        tokio::spawn(serve(admitted, handler.clone(), stop.clone()));
    }
}

/// Serves one HTTP/1.1 connection. A request that is in progress at shutdown is still answered.
async fn serve(stream: AdmittedStream<TcpStream>, handler: Arc<HttpHandler>, stop: StopHandle) {
    let Some(stream) = fast_path::serve(WriteTimeout::new(stream), &handler, stop.clone()).await else { return };
    let service = service_fn(move |request| {
        let handler = handler.clone();
        async move { Ok::<_, Infallible>(answer(handler, request).await) }
    });
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service).with_upgrades();
    let stopped = stop.shutdown();
    tokio::pin!(connection, stopped);
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = &mut stopped => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("a JSON-RPC connection: {error}");
    }
}

async fn answer(handler: Arc<HttpHandler>, request: Request<Incoming>) -> HttpResponse {
    let is_of_a_page = request.headers().contains_key(header::ORIGIN) || request.method() == Method::OPTIONS;
    if !is_of_a_page {
        return handler.answer(request).await;
    }
    // CORS headers allow web pages of any origin to call.
    let service = tower::service_fn(async |request| Ok::<_, Infallible>(handler.answer(request).await));
    let Ok(response) = Box::pin(CorsLayer::permissive().layer(service).oneshot(request)).await;
    response
}

impl Drop for RpcServer {
    fn drop(&mut self) {
        // This fails only if the server has already stopped.
        let _ = self.handle.stop();
    }
}

/// The pause after a failed `accept`, which lets other tasks free file descriptors.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);
