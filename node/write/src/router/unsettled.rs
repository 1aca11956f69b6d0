//! Appends on a node that does not know the settled time yet, and so cannot tell whether a sample is too old.
//!
//! Current samples are still stored, because the voters of the metadata group may stay unreachable while the partitions
//! work. Invariant: no sample is rejected for its age until the time is known.

use std::sync::Arc;
use std::time::Duration;

use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch};
use pharos_model::TimestampMs;
use tokio::time::{Instant, sleep};

use super::route::Route;
use super::{WriteRouter, unavailable};

/// The age up to which a sample counts as current. A head takes such a sample in order whatever the window is.
const CURRENT_AGE_MAX_MS: i64 = 30 * 60_000;
/// Maximum time for which a batch waits for the settled time. It covers two polls of which one voter is silent.
const SETTLED_WAIT_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl WriteRouter {
    pub(super) fn can_judge_age(&self, batch: &SampleBatch) -> bool {
        // Nobody retries staleness markers, and their rejection is expected.
        batch.in_order_only || self.clock.steady_ms() != TimestampMs::MIN
    }

    pub(super) async fn append_unsettled(
        &self,
        route: &Route,
        batch: &Arc<SampleBatch>,
    ) -> Result<AppendOutcome, AppendError> {
        let current_from_ms = self.clock.now_ms().saturating_sub(CURRENT_AGE_MAX_MS);
        // A backlog is not tried, because storing its newer samples would put the older ones out of order.
        let is_current = batch.timestamps().all(|ts| ts >= current_from_ms);
        if is_current {
            let outcome = self.append_by(route, Arc::clone(batch)).await?;
            if !outcome.rejected.iter().any(|(_, reason)| depends_on_time(*reason)) {
                return Ok(outcome);
            }
        }

        let deadline = Instant::now() + SETTLED_WAIT_MAX;
        while !self.can_judge_age(batch) {
            if Instant::now() >= deadline {
                return Err(unavailable("this node has not yet compared its clock with a quorum of nodes".to_owned()));
            }
            sleep(POLL_INTERVAL).await;
        }

        self.append_by(route, Arc::clone(batch)).await
    }
}

fn depends_on_time(reason: RejectReason) -> bool {
    matches!(reason, RejectReason::TooOld | RejectReason::OutOfBounds | RejectReason::OutOfOrder)
}
