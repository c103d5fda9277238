//! Holds the values that background threads and the health verdict exchange, so that neither waits for the other.

use {
    super::{Delivery, EtcdReport, OtherDeliveries},
    crate::PairLink,
    arc_swap::{ArcSwap, ArcSwapOption},
};

/// Each value is `None` until its first measurement, and stays so where it does not apply.
#[derive(Default)]
pub struct HealthInputs {
    pub etcd: ArcSwapOption<EtcdReport>,
    pub link: ArcSwapOption<PairLink>,
    /// The notifier writes the state of this machine's receivers.
    pub deliveries: ArcSwap<Vec<Delivery>>,
    /// The role stage writes those of the other machines, once it knows whether there are any.
    pub other_deliveries: ArcSwapOption<OtherDeliveries>,
}
