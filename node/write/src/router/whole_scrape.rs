//! Stores the samples and the staleness markers of a scrape, so that each partition applies its share in one step. See
//! `docs/adr/0061-whole-scrapes.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_append::{AppendError, AppendOutcome, SampleBatch};
use pharos_cluster::leader_router::Outbox;
use pharos_replica::fence;
use pharos_replica::whole_scrapes::{self, INCOMPLETE, SCRAPE_BYTES_MAX, ScrapeCommands, ScrapeId};

use super::route::Route;
use super::split::{PartitionParts, SamplePositions, Selection, split};
use super::{PARTS_OUTSTANDING_MAX, PartResponse, WriteRouter, merge, scan_batch, unavailable};

/// What a scrape stores in one partition.
#[derive(Debug, Default)]
struct Share {
    /// The records with samples, and then those with markers.
    records: Vec<Bytes>,
    /// One for each record with samples.
    positions: Vec<SamplePositions>,
}

impl WriteRouter {
    pub(super) async fn append_scrape(
        &self,
        samples: &Arc<SampleBatch>,
        markers: &Arc<SampleBatch>,
        route: &Route,
        outcome: &mut AppendOutcome,
    ) -> Result<(), AppendError> {
        // A former partition that is down must not cost the scrape its samples.
        let (moved_markers, mut failure) = match self.moved_markers(markers, &route.routing).await {
            Ok(moved) => (moved.map(Arc::new), None),
            Err(error) => (None, Some(error)),
        };
        let markers = route.routing.without_old_handles(Arc::clone(markers));
        // The markers come last, because a series that has continued under a new handle must reject its marker.
        let mut batches = vec![(samples, true), (&markers, false)];
        batches.extend(moved_markers.as_ref().map(|moved| (moved, false)));

        let mut shares = BTreeMap::<usize, Share>::new();
        for (batch, has_samples) in batches {
            for PartitionParts { partition, parts } in self.split_all(batch, route).await? {
                self.check_space(partition)?;
                let share = shares.entry(partition).or_default();
                for part in parts {
                    share.records.push(fence::routed(
                        route.routing.layout_epoch,
                        route.routing.newest_era,
                        part.command,
                    ));
                    share.positions.extend(has_samples.then_some(part.positions));
                }
            }
        }

        let outbox = (shares.len() > 1).then(|| self.cluster.outbox());
        let commit = |(partition, share)| self.commit_share(partition, share, route, samples.linger, outbox.as_ref());
        for committed in join_all(shares.into_iter().map(commit)).await {
            match committed {
                Ok(responses) => {
                    for PartResponse { partition, positions, response } in responses {
                        merge(outcome, partition, &positions, &response)?;
                    }
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }

        // The scraper repeats the scrape with new handles, and must be able to do so while another partition is down.
        if !outcome.unknown_handles.is_empty() {
            return Ok(());
        }
        failure.map_or(Ok(()), Err)
    }

    async fn split_all(&self, batch: &Arc<SampleBatch>, route: &Route) -> Result<Vec<PartitionParts>, AppendError> {
        if batch.known.is_empty() && batch.fresh.is_empty() && batch.exemplars.is_empty() {
            return Ok(Vec::new());
        }
        let rules = self.record_rules(batch, &Selection::default(), &route.routing);
        scan_batch(batch, &route.routing, move |batch, routing| split(batch, &Selection::default(), rules, routing))
            .await
    }

    /// Returns the responses to the records with samples. A share takes several steps only beyond [`SCRAPE_BYTES_MAX`].
    async fn commit_share(
        &self,
        partition: usize,
        Share { records, positions }: Share,
        route: &Route,
        linger: Duration,
        outbox: Option<&Outbox>,
    ) -> Result<Vec<PartResponse>, AppendError> {
        let mut responses = Vec::with_capacity(records.len());
        while responses.len() < records.len() {
            let step = first_step(&records[responses.len()..]);
            let sample_records = positions.len().saturating_sub(responses.len()).min(step.len());
            let commands = whole_scrapes::commands(self.next_scrape_id(), step, sample_records);
            let response = self.commit(partition, commands, route, linger, outbox).await?;
            let invalid = |error| unavailable(format!("partition {partition} returned an invalid response: {error}"));
            responses.extend(whole_scrapes::decode_response(&response, step.len()).map_err(invalid)?);
        }
        let respond = |(positions, response)| PartResponse { partition, positions, response };
        Ok(positions.into_iter().zip(responses).map(respond).collect())
    }

    async fn commit(
        &self,
        partition: usize,
        ScrapeCommands { parts, end }: ScrapeCommands,
        route: &Route,
        linger: Duration,
        outbox: Option<&Outbox>,
    ) -> Result<Bytes, AppendError> {
        let linger = if parts.is_empty() { linger } else { Duration::ZERO };
        let outbox = outbox.filter(|_| parts.is_empty());
        let hold = |part: Bytes| self.send_command(partition, part, route, Duration::ZERO, None);
        let _: Vec<Bytes> = stream::iter(parts).map(hold).buffered(PARTS_OUTSTANDING_MAX).try_collect().await?;

        let response = self.send_command(partition, end, route, linger, outbox).await?;
        if response == INCOMPLETE {
            // This includes a command that was repeated after a failover, so the retry may find only duplicates.
            let reason = format!("partition {partition} no longer holds the first records of the scrape");
            return Err(AppendError::Unavailable { reason, retry_after: Duration::ZERO });
        }
        Ok(response)
    }

    fn next_scrape_id(&self) -> ScrapeId {
        let number = self.scrapes.fetch_add(1, Ordering::Relaxed);
        ScrapeId { began_ms: self.clock.now_ms(), node: self.cluster.node_id(), number }
    }
}

/// Returns as many of the first records as may be applied together, and at least one.
fn first_step(records: &[Bytes]) -> &[Bytes] {
    let mut bytes = 0;
    let fitting = records.iter().take_while(|record| {
        bytes += record.len();
        bytes <= SCRAPE_BYTES_MAX
    });
    &records[..fitting.count().max(1)]
}
