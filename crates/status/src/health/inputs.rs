//! Holds the values that background threads and the health verdict exchange, so that neither waits for the other.

use {
    super::{Delivery, EtcdReport, OtherDeliveries},
    crate::PairLink,
    arc_swap::{ArcSwap, ArcSwapOption},
};

/// The latest measurements for the health checks. Each is `None` until it is first taken, or if it does not apply.
#[derive(Default)]
pub struct HealthInputs {
    pub etcd: ArcSwapOption<EtcdReport>,
    pub link: ArcSwapOption<PairLink>,
    /// This machine's delivery state for each receiver of notifications. The notifier writes it.
    pub deliveries: ArcSwap<Vec<Delivery>>,
    /// The other machines' notification delivery states. The role stage sets it once it knows if there are any.
    pub other_deliveries: ArcSwapOption<OtherDeliveries>,
}
