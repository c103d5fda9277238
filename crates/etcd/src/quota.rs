//! How much of its quota etcd's database has used. etcd refuses all writes once the quota is reached.

use {
    crate::{kv::EtcdKv, probe::ask_all},
    std::time::Duration,
    tokio::time::timeout,
};

/// The size of one member's database, and its quota.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuotaUsage {
    pub endpoint: String,
    pub used_bytes: u64,
    pub quota_bytes: u64,
}

impl EtcdKv {
    /// Returns the usage of the member with the least room, or `None` if no member answers within five seconds.
    pub fn quota_usage(&self) -> Option<QuotaUsage> {
        // The status alone is asked for, because a probe's read would need a leader.
        let asked = ask_all(self.core.clone(), |_, member| async move {
            let status = timeout(TIMEOUT, async { member.client().await.status().await }).await.ok()?.ok()?;
            let used_bytes = u64::try_from(status.db_size()).ok()?;
            let quota_bytes = quota(status.db_size_quota(), used_bytes);
            Some(QuotaUsage { endpoint: member.name.clone(), used_bytes, quota_bytes })
        });
        let answers = self.threads.run(2 * TIMEOUT, asked)?.into_iter().flatten();
        answers.min_by_key(|usage| usage.quota_bytes.saturating_sub(usage.used_bytes))
    }
}

/// Returns etcd's database quota, which etcd reports from 3.6 on. For older versions it assumes the default, or the
/// largest recommended quota if the database has clearly outgrown the default.
fn quota(reported: i64, used_bytes: u64) -> u64 {
    match u64::try_from(reported) {
        Ok(bytes @ 1..) => bytes,
        _ if used_bytes > DEFAULT_QUOTA_BYTES + DEFAULT_QUOTA_BYTES / 16 => 8 << 30,
        _ => DEFAULT_QUOTA_BYTES,
    }
}

const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
const TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_that_is_not_reported_is_assumed() {
        assert_eq!(quota(1 << 20, 5), 1 << 20);
        assert_eq!([quota(0, 5), quota(0, (2 << 30) + 4_096), quota(0, 3 << 30)], [2 << 30, 2 << 30, 8 << 30]);
    }
}
