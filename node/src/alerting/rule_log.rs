//! Stores the state of rule groups in the Raft logs of their partitions, so that every node that may evaluate a group
//! next knows its state.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::proposer::ProposeError;
use pharos_model::{PartitionId, TenantId, partition};
use pharos_query::source::Readers;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_rules::record::{Command, GroupKey, Record, ReplicatedGroup};
use pharos_rules::snapshot::ApplyResult;
use pharos_rules::state_log::{StateLog, WriteError};
use tokio::time::{Instant, sleep};

use crate::Node;

/// Maximum time to wait for a record to be acknowledged. An election takes 1 to 3 s.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// Delay before a record is proposed again after the queue was full.
const QUEUE_PAUSE: Duration = Duration::from_millis(50);

/// The replicated state of one tenant's rule groups.
#[derive(Debug)]
pub struct RuleLog {
    local: Arc<LocalPartitions>,
    tenant: TenantId,
}

impl Node {
    /// Returns the log that stores the state of a tenant's rule groups.
    pub fn rule_log(&self, tenant: TenantId) -> RuleLog {
        RuleLog { local: Arc::clone(&self.local), tenant }
    }
}

impl RuleLog {
    fn partition(&self, file_key: &str, group: &str) -> PartitionId {
        partition::of_rule_group(&self.tenant, file_key, group, self.local.cluster.cluster().partitions)
    }

    fn key(&self, file_key: &str, group: &str) -> GroupKey {
        GroupKey { tenant: self.tenant.as_str().to_owned(), file: file_key.to_owned(), name: group.to_owned() }
    }
}

#[async_trait]
impl StateLog for RuleLog {
    async fn read(&self, file_key: &str, group: &str) -> Result<Option<Arc<ReplicatedGroup>>, String> {
        let partition = self.partition(file_key, group);
        // This returns once the local replica has applied everything that was acknowledged.
        self.local.readers(&[partition]).await.map_err(|error| error.to_string())?;
        Ok(self.known(file_key, group))
    }

    fn known(&self, file_key: &str, group: &str) -> Option<Arc<ReplicatedGroup>> {
        self.local.stores.rules(self.partition(file_key, group))?.get(&self.key(file_key, group))
    }

    async fn write(&self, file_key: &str, group: &str, record: Record) -> Result<ApplyResult, WriteError> {
        let command = Bytes::from(Command { group: self.key(file_key, group), record }.encode());
        let propose = |timeout| {
            // Do not resend: a duplicate would no longer follow the newest record and would be rejected.
            let sending = SendOptions { linger: Duration::ZERO, timeout, repeat: OnUnknownOutcome::Report };
            self.local.cluster.propose(self.partition(file_key, group), command.clone(), sending)
        };
        let response = retry_while_overloaded(WRITE_MAX, propose).await.map_err(|error| match error {
            ProposeError::DiskFull { .. } => WriteError::DiskFull(error.to_string()),
            _ => WriteError::UnknownOutcome(error.to_string()),
        })?;
        let unreadable = || WriteError::UnknownOutcome("cannot decode the result of a rule state record".to_owned());
        ApplyResult::decode(&response).ok_or_else(unreadable)
    }
}

/// Retries a proposal while the queues are full. They drain quickly, and without a retry the group would lose all
/// samples of this evaluation.
async fn retry_while_overloaded<F>(time_left: Duration, propose: impl Fn(Duration) -> F) -> Result<Bytes, ProposeError>
where
    F: Future<Output = Result<Bytes, ProposeError>>,
{
    let deadline = Instant::now() + time_left;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        match propose(left).await {
            Err(ProposeError::Overloaded { .. } | ProposeError::ForwardLimit { .. }) if left > QUEUE_PAUSE => {
                sleep(QUEUE_PAUSE).await;
            }
            response => return response,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Proposes to a queue that stays full for `full_for`. Returns the result and the elapsed time.
    async fn propose(full_for: Duration, error: ProposeError) -> (Result<Bytes, ProposeError>, Duration) {
        let begun = Instant::now();
        let last_timeout = Cell::new(WRITE_MAX + QUEUE_PAUSE);
        let response = retry_while_overloaded(WRITE_MAX, |time_left| {
            assert!(time_left < last_timeout.replace(time_left), "all attempts share one time");
            let response = if begun.elapsed() < full_for { Err(error.clone()) } else { Ok(Bytes::new()) };
            async { response }
        });
        (response.await, begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_waits_for_room_in_a_queue() {
        let full = [ProposeError::Overloaded { commands: 1, bytes: 1 }, ProposeError::ForwardLimit { max: 1 }];
        for error in full {
            let (response, after) = propose(Duration::from_secs(2), error.clone()).await;
            assert!(response.is_ok() && after < Duration::from_millis(2100), "{response:?} after {after:?}");
            let (response, after) = propose(Duration::from_secs(60), error.clone()).await;
            assert!(response == Err(error) && after <= WRITE_MAX, "{response:?} after {after:?}");
        }
        // The first record may have been committed, in which case a retry would be rejected.
        let unknown = ProposeError::OutcomeUnknown { reason: String::new() };
        assert_eq!(propose(Duration::from_secs(2), unknown.clone()).await, (Err(unknown), Duration::ZERO));
    }
}
