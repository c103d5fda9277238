//! The limits of JSON-RPC that an operator can raise.

/// The defaults are also the lowest values, because requests within them have always been served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The addresses in one `getMultipleAccounts` call.
    pub multiple_accounts: usize,
    pub request_bytes: usize,
    /// The subscriptions of all connections.
    pub subscriptions: usize,
    /// The notifications that clients have not read yet.
    pub notification_bytes: usize,
    /// The accounts that running scans have found.
    pub scan_bytes: usize,
}

impl Limits {
    /// These are agave's values, except for the last two.
    pub const DEFAULT: Self = Self {
        multiple_accounts: 100,
        request_bytes: 50 * 1024,
        subscriptions: 1_000_000,
        notification_bytes: 128 << 20,
        scan_bytes: 256 << 20,
    };
}
