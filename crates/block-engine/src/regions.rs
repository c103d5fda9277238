//! Asks an engine for its regions, and ranks them by their round trip.

use {
    crate::{
        ClientSetup, EngineError, EngineUrl,
        calls::{call, connect},
        messages::{Endpoint, EndpointsResponse, GET_ENDPOINTS},
    },
    futures_util::future::join_all,
    std::{net::SocketAddr, time::Duration},
    tokio::time::{Instant, timeout},
    tonic::{Code, transport::Channel},
};

pub(crate) struct Region {
    pub url: EngineUrl,
    pub shred_receiver: Option<SocketAddr>,
}

/// Returns the regions that answer, the nearest first, then the global endpoint, and last the operator's own URL.
pub(crate) async fn ranked(setup: &ClientSetup) -> Vec<Region> {
    let mut ranked = Vec::new();
    if let Some(EndpointsResponse { global, regions }) = endpoints(setup).await {
        let timed = regions.iter().take(REGIONS_MAX).map(|endpoint| async {
            let region = admit(setup, endpoint).await?;
            Some((round_trip(&region.url).await?, region))
        });
        let timed = join_all(timed.map(|timed| timeout(RANKING_TIME_MAX, timed))).await;
        let mut timed: Vec<(Duration, Region)> = timed.into_iter().flatten().flatten().collect();
        timed.sort_by_key(|(round_trip, _)| *round_trip);
        ranked.extend(timed.into_iter().map(|(_, region)| region));
        if let Some(global) = global {
            ranked.extend(admit(setup, &global).await);
        }
    }
    if ranked.iter().all(|region| region.url != setup.url) {
        ranked.push(Region { url: setup.url.clone(), shred_receiver: None });
    }
    ranked
}

/// Checks that the engine answers. A server that does not know the method has answered too.
pub(crate) async fn probe(channel: &Channel) -> Result<(), EngineError> {
    match call::<(), ()>(channel, GET_ENDPOINTS, (), None).await {
        Err(EngineError::Call {
            code: Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied, ..
        }) => Ok(()),
        answer => answer,
    }
}

async fn endpoints(setup: &ClientSetup) -> Option<EndpointsResponse> {
    if !setup.chooses_region {
        return None;
    }
    call(&connect(&setup.url).await.ok()?, GET_ENDPOINTS, (), None).await.ok()
}

/// Refuses an endpoint that would drop TLS, or lead to an address that the node does not send to.
async fn admit(setup: &ClientSetup, endpoint: &Endpoint) -> Option<Region> {
    let url: EngineUrl = endpoint.url.parse().ok()?;
    let addresses = resolve(&url.host_and_port()).await;
    let is_allowed = !addresses.is_empty() && addresses.iter().all(|address| (setup.allows_address)(*address));
    if !is_allowed || (setup.url.is_https() && !url.is_https()) {
        return None;
    }
    let receivers = resolve(&endpoint.shred_receiver).await;
    let shred_receiver = receivers.into_iter().find(|address| address.is_ipv4() && (setup.allows_address)(*address));
    Some(Region { url, shred_receiver })
}

async fn resolve(host_and_port: &str) -> Vec<SocketAddr> {
    let found = timeout(RANKING_TIME_MAX, tokio::net::lookup_host(host_and_port)).await;
    found.into_iter().flatten().flatten().collect()
}

async fn round_trip(url: &EngineUrl) -> Option<Duration> {
    let (channel, mut fastest) = (connect(url).await.ok()?, Duration::MAX);
    for _ in 0..PROBES {
        let asked = Instant::now();
        probe(&channel).await.ok()?;
        fastest = fastest.min(asked.elapsed());
    }
    Some(fastest)
}

const REGIONS_MAX: usize = 32;
const PROBES: usize = 3;
/// A region that needs longer for a connection and three calls is of no use to a leader.
const RANKING_TIME_MAX: Duration = Duration::from_secs(3);
