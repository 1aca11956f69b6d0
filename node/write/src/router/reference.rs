//! Keeps a request from being judged against itself.
//!
//! The age of a sample is measured from the newest sample of its partition. A request can become several records for a
//! partition, so its first record could make the samples of the others too old. If that is possible, the router first
//! asks each partition for its reference time, and all records of the request are judged by that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use pharos_append::{AppendError, SampleBatch};
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_model::{PartitionId, TimestampMs};
use pharos_storage::head::SealRule;
use pharos_storage::record::{decode_reference_time, read_reference_time};

use super::handles::open_handle;
use super::routing::TenantRouting;
use super::{WRITE_MAX, WriteRouter, append_error, scan_batch, unavailable};

impl WriteRouter {
    /// Gives the request of a batch a reference time for each partition of the batch, if it needs them.
    pub(super) async fn fix_reference_times(
        &self,
        batch: &Arc<SampleBatch>,
        routing: &Arc<TenantRouting>,
    ) -> Result<(), AppendError> {
        let Some(request) = &batch.request else { return Ok(()) };
        let is_needed = request.has_several_parts() || spans_more_than_window(batch, self.window_ms_of(&batch.tenant));
        if !is_needed {
            return Ok(());
        }

        let partitions = scan_batch(batch, routing, partitions_of).await?;
        let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
        let read_reference = |id: PartitionId| async move {
            let partition = usize::from(id.0);
            let command = read_reference_time(&batch.tenant);
            let proposed = self.cluster.propose_in(id, routing.generation(partition), command, sending).await;
            let response = proposed.map_err(|error| self.failed(partition, append_error(partition, error)))?;
            let reference_ms = decode_reference_time(&response)
                .map_err(|error| unavailable(format!("partition {id} returned an invalid reference time: {error}")))?;
            request.set_reference_ms(id, reference_ms);
            Ok::<_, AppendError>(())
        };

        let missing: Vec<_> = partitions.into_iter().filter(|id| request.reference_ms(*id).is_none()).collect();
        try_join_all(missing.into_iter().map(read_reference)).await.map(drop)
    }
}

/// Returns whether the newest sample of a batch can make its oldest sample too old.
fn spans_more_than_window(batch: &SampleBatch, window_ms: i64) -> bool {
    let (oldest, newest) =
        batch.timestamps().fold((TimestampMs::MAX, TimestampMs::MIN), |(min, max), ts| (min.min(ts), max.max(ts)));
    let allowed_ms = if window_ms > 0 { window_ms } else { SealRule::default().in_order_slack_ms };
    newest.saturating_sub(oldest) > allowed_ms
}

pub(super) fn partitions_of(batch: &SampleBatch, routing: &TenantRouting) -> BTreeSet<PartitionId> {
    let known = batch.known.chunk_by(|a, b| a.series == b.series);
    let known = known.map(|series| PartitionId(open_handle(series[0].series).0 as u16));
    let era = |ts| routing.span_at(ts).era;
    let fresh = batch.fresh.chunk_by(|a, b| a.labels == b.labels && era(a.sample.ts) == era(b.sample.ts));
    known.chain(fresh.map(|series| routing.partition_of(&series[0].labels, series[0].sample.ts))).collect()
}
