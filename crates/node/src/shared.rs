//! Defines `Shared`, the handles that most of the node's stages need, such as the node state and the clock.

use {
    crate::{
        config::Threads,
        leader_context::LeaderContext,
        release::ReleaseRecorder,
        shadow::Probe,
        stages::{relay::Relay, stream::StreamTap},
    },
    std::sync::Arc,
    tandem_env::MonotonicClock,
    tandem_node_state::NodeState,
};

#[derive(Clone)]
pub struct Shared {
    pub node_state: Arc<NodeState>,
    pub release: Arc<ReleaseRecorder>,
    pub clock: MonotonicClock,
    pub probe: Probe,
    pub relay: Relay,
    pub stream: StreamTap,
    pub leading: Arc<LeaderContext>,
    pub threads: Threads,
}
