//! The limits of JSON-RPC that an operator can raise.

/// The JSON-RPC limits. Operators can raise but not lower them, so requests that earlier versions served still work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The most addresses in one `getMultipleAccounts` call.
    pub multiple_accounts: usize,
    pub request_bytes: usize,
    /// The most subscriptions of all connections together.
    pub subscriptions: usize,
    /// The memory limit for notifications that clients have not read yet.
    pub notification_bytes: usize,
    /// The memory limit for the results of running account scans.
    pub scan_bytes: usize,
}

impl Limits {
    /// The default limits, which are agave's except for `notification_bytes` and `scan_bytes`.
    pub const DEFAULT: Self = Self {
        multiple_accounts: 100,
        request_bytes: 50 * 1024,
        subscriptions: 1_000_000,
        notification_bytes: 128 << 20,
        scan_bytes: 256 << 20,
    };
}
