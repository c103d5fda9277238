//! How much of its quota etcd's database has used. etcd refuses all writes once the quota is reached.

use {
    crate::kv::EtcdKv,
    std::time::Duration,
    tokio::{task::JoinSet, time::timeout},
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
        let members = self.core.members().to_vec();
        let ask_all = async move {
            let mut asked = JoinSet::new();
            for member in members {
                asked.spawn(timeout(TIMEOUT, async move {
                    let status = member.client().await.status().await.ok()?;
                    let used_bytes = u64::try_from(status.db_size()).ok()?;
                    let quota_bytes = quota(status.db_size_quota(), used_bytes);
                    Some(QuotaUsage { endpoint: member.name.clone(), used_bytes, quota_bytes })
                }));
            }
            let answers = asked.join_all().await.into_iter().flatten().flatten();
            answers.min_by_key(|usage| usage.quota_bytes.saturating_sub(usage.used_bytes))
        };
        self.threads.run(2 * TIMEOUT, ask_all).flatten()
    }
}

/// etcd reports its quota from 3.6 on. For older versions it is assumed to be the default, or the largest that etcd
/// recommends if the database has clearly outgrown the default.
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
