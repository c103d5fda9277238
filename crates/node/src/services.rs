//! Starts the servers and background threads that run beside the stages.

pub mod disks;
pub mod etcd_survey;
pub mod grpc;
mod metrics_port;
pub mod notify;
pub mod pair;
mod relay;
pub mod rpc;
pub mod stranded;
pub mod systemd;
