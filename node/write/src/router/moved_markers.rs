//! Sends staleness markers to the new partitions of series that end just as an era starts.
//!
//! A scraper knows a series that has disappeared only by its handle, so it cannot resend the labels as it does for other
//! samples. The former partition still has them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_append::{AppendError, AppendOutcome, FreshSample, KnownSample, SampleBatch};
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_model::sample::is_stale;
use pharos_model::{PartitionId, Sample};
use pharos_replica::series_labels;

use super::handles::open_handle;
use super::route::Route;
use super::routing::TenantRouting;
use super::split::Selection;
use super::{WRITE_MAX, WriteRouter, append_error, unavailable};

impl WriteRouter {
    /// Stores those markers of a batch whose handles are of another era.
    pub(super) async fn send_moved_markers(&self, batch: &SampleBatch, route: &Route) -> Result<(), AppendError> {
        if let Some(markers) = self.moved_markers(batch, &route.routing).await? {
            // The series exist, so neither the memory guard nor the limits apply.
            let mut ignored = AppendOutcome { handles: vec![None; markers.fresh.len()], ..AppendOutcome::default() };
            Box::pin(self.propose(&Arc::new(markers), route, Selection::default(), &mut ignored)).await?;
        }
        Ok(())
    }

    /// Returns a batch with the labels of the markers whose handles are of another era, if there are any.
    pub(super) async fn moved_markers(
        &self,
        batch: &SampleBatch,
        routing: &TenantRouting,
    ) -> Result<Option<SampleBatch>, AppendError> {
        if routing.has_changed_layout() { Box::pin(self.relabel_markers(batch, routing)).await } else { Ok(None) }
    }

    async fn relabel_markers(
        &self,
        batch: &SampleBatch,
        routing: &TenantRouting,
    ) -> Result<Option<SampleBatch>, AppendError> {
        let is_moved = |it: &&KnownSample| is_stale(it.value) && routing.is_of_other_era(it);
        let mut by_partition = BTreeMap::<usize, Vec<&KnownSample>>::new();
        for marker in batch.known.iter().filter(is_moved) {
            by_partition.entry(open_handle(marker.series).0).or_default().push(marker);
        }

        let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
        let mut fresh = Vec::new();
        for (&partition, markers) in &by_partition {
            let id = PartitionId(partition as u16);
            let generation = routing.generation(partition);
            for markers in markers.chunks(series_labels::SERIES_MAX) {
                let command = series_labels::command(&batch.tenant, markers.iter().map(|it| open_handle(it.series).1));
                let response = self.cluster.propose_in(id, generation, command, sending).await;
                let found = series_labels::decode_response(&response.map_err(|error| append_error(partition, error))?)
                    .map_err(|error| unavailable(format!("partition {id} returned invalid labels: {error}")))?;
                for (labels, marker) in found.into_iter().zip(markers).filter(|(labels, _)| !labels.is_empty()) {
                    fresh.push(FreshSample { labels, sample: Sample { ts: marker.ts, value: marker.value } });
                }
            }
        }

        let tenant = batch.tenant.clone();
        Ok((!fresh.is_empty()).then(|| SampleBatch { tenant, fresh, in_order_only: true, ..SampleBatch::default() }))
    }
}
