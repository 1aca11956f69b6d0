//! Keeps a change of the layout from making the backlog of a sender too old.
//!
//! The age of a sample is measured in its partition. A change moves series next to others that may be far ahead, and lets
//! the heads that they have left be sealed. Samples near a change therefore have no age limit.

use std::sync::Arc;

use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition};
use pharos_model::TimestampMs;

use super::WriteRouter;
use super::route::Route;
use super::routing::TenantRouting;
use super::split::Selection;

impl WriteRouter {
    /// Returns the oldest timestamp of a batch that is near a change. Its records measure age from no later than that.
    pub(super) fn backlog_from_ms(&self, batch: &SampleBatch, routing: &TenantRouting) -> Option<TimestampMs> {
        let now_ms = routing.has_changed_layout().then(|| self.clock.now_ms())?;
        batch.timestamps().filter(|ts| routing.is_near_change(*ts, now_ms)).min()
    }

    /// Stores the samples near a change whose blocks are sealed. Without an out-of-order window, `outcome` has them as
    /// out of bounds.
    pub(super) async fn store_sealed_backlog(
        &self,
        batch: &Arc<SampleBatch>,
        route: &Route,
        outcome: &mut AppendOutcome,
    ) -> Result<(), AppendError> {
        let now_ms = self.clock.now_ms();
        let mut late = vec![false; batch.fresh.len()];
        let is_backlog = |ts| ts < now_ms && route.routing.is_near_change(ts, now_ms);
        for (position, reason) in std::mem::take(&mut outcome.rejected) {
            match (position, reason) {
                (SamplePosition::Fresh(at), RejectReason::OutOfBounds) if is_backlog(batch.fresh[at].sample.ts) => {
                    late[at] = true;
                }
                // It comes again with its labels.
                (SamplePosition::Known(at), RejectReason::OutOfBounds) if is_backlog(batch.known[at].ts) => {
                    outcome.unknown_handles.push(at);
                }
                _ => outcome.rejected.push((position, reason)),
            }
        }

        if late.contains(&true) {
            // Late samples create no series in a head, so they need no admission.
            let selection =
                Selection { fresh: Some(late), is_repeat: true, may_be_any_age: true, ..Selection::default() };
            self.propose(batch, route, selection, outcome).await?;
        }

        Ok(())
    }
}
