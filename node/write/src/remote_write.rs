//! The adapter between remote write and this node's partitions. It provides the samples to send, and stores the
//! position of each destination in the Raft logs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_model::labels::METRIC_NAME;
use pharos_model::regex::RegexError;
use pharos_model::{Matcher, NodeId, PartitionId, TenantId, TimeRange, TimestampMs};
use pharos_remote_write::position::{Behind, DueExemplars, Position, Recipient, Record, Verdict};
use pharos_remote_write::source::{Selection, SeriesBatch, SeriesSamples, Source, SourceError};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_storage::select::{self, Readers, SampleColumns, SelectRequest};
use serde::{Deserialize, Serialize};

/// Maximum time to wait for a record to be acknowledged. An election takes 1 to 3 s.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// The partitions that this node leads.
#[derive(Debug)]
pub struct LedPartitions {
    local: Arc<LocalPartitions>,
}

impl LedPartitions {
    pub fn new(local: Arc<LocalPartitions>) -> Self {
        Self { local }
    }
}

/// Asks whether some partitions have sent all their samples before a time to a destination.
#[derive(Debug, Serialize, Deserialize)]
struct SentRequest {
    tenant: String,
    destination: String,
    before_ms: TimestampMs,
    partitions: Vec<u16>,
}
peer_request!(SentRequest: Call(SentBefore) -> bool);

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request: SentRequest| async move { Ok(request.respond(&local).await) });
}

impl SentRequest {
    /// Returns `false` if the local replicas cannot tell.
    async fn respond(self, local: &LocalPartitions) -> bool {
        let partitions: Vec<_> = self.partitions.iter().copied().map(PartitionId).collect();
        let (Ok(tenant), Ok(readers)) = (TenantId::new(&self.tenant), local.readers(&partitions).await) else {
            return false;
        };
        let recipient = Recipient { tenant, destination: self.destination };
        readers.iter().all(|reader| {
            let newest_ms = reader.partition().extent(&recipient.tenant).and_then(|head| head.max_ts);
            let position = local.stores.sent(reader.catalog().partition()).map(|sent| sent.get(&recipient));
            position.is_some_and(|it| it.is_none_or(|position| position.has_sent_before(self.before_ms, newest_ms)))
        })
    }
}

impl Source for LedPartitions {
    fn led(&self) -> BTreeSet<PartitionId> {
        self.local.cluster.led_partitions()
    }

    fn position<'a>(
        &'a self,
        partition: PartitionId,
        of: &'a Recipient,
    ) -> BoxFuture<'a, Result<Option<Position>, SourceError>> {
        Box::pin(async move {
            // This returns once the local replica has applied everything that was acknowledged.
            self.local.readers(&[partition]).await.map_err(failed)?;
            Ok(self.local.stores.sent(partition).ok_or_else(|| not_leader(partition))?.get(of))
        })
    }

    fn era_starts(&self) -> Vec<TimestampMs> {
        self.local.schedule().later().iter().map(|era| era.from_ms).collect()
    }

    fn is_sent_before<'a>(&'a self, before_ms: TimestampMs, of: &'a Recipient) -> BoxFuture<'a, bool> {
        let call = move |(node, partitions): (NodeId, Vec<PartitionId>)| async move {
            let tenant = of.tenant.to_string();
            let destination = of.destination.clone();
            let request =
                SentRequest { tenant, destination, before_ms, partitions: partitions.iter().map(|id| id.0).collect() };
            if node == self.local.locator.own {
                return request.respond(&self.local).await;
            }
            client::call(&**self.local.locator.peers(), node, &request, RESPONSE_TIMEOUT).await.unwrap_or(false)
        };
        Box::pin(async move {
            let Ok(shares) = self.local.locator.shares(self.local.partitions(), &[]) else { return false };
            join_all(shares.into_iter().map(call)).await.into_iter().all(|has_sent| has_sent)
        })
    }

    fn recipients(&self, partition: PartitionId) -> Vec<Recipient> {
        self.local.stores.sent(partition).map_or_else(Vec::new, |sent| sent.recipients())
    }

    fn behind(&self, partition: PartitionId, of: &Recipient) -> Behind {
        self.local.stores.sent(partition).map_or_else(Behind::default, |sent| sent.behind(of))
    }

    fn newest_ms(&self, partition: PartitionId, tenant: &TenantId) -> Option<TimestampMs> {
        self.local.stores.get(partition)?.extent(tenant)?.max_ts
    }

    fn exemplars(&self, partition: PartitionId, of: &Recipient, round: &Position) -> DueExemplars {
        self.local.stores.sent(partition).map(|sent| sent.due_exemplars(of, round)).unwrap_or_default()
    }

    fn write(&self, partition: PartitionId, record: Record) -> BoxFuture<'_, Result<Verdict, SourceError>> {
        Box::pin(async move {
            // A retry is safe, because a duplicate record is detected as outdated.
            let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
            let response =
                self.local.cluster.propose(partition, Bytes::from(record.encode()), sending).await.map_err(failed)?;
            Verdict::decode(&response)
                .ok_or_else(|| SourceError("cannot decode the result of a remote write record".to_owned()))
        })
    }

    fn select<'a>(
        &'a self,
        partition: PartitionId,
        tenant: &'a TenantId,
        range: TimeRange,
        metrics: &'a [String],
    ) -> BoxFuture<'a, Result<Box<dyn Selection>, SourceError>> {
        Box::pin(async move {
            let (reader, _) = self.local.led_partition(partition).ok_or_else(|| not_leader(partition))?;
            let request = SelectRequest {
                tenant: tenant.clone(),
                matchers: named(metrics).map_err(failed)?.into_iter().collect(),
                range,
                newest_only: false,
                totals_only: false,
                start_timestamps: true,
                downsampling: None,
            };
            Ok(Box::new(Selected(reader.select(&request).await.map_err(failed)?)) as Box<dyn Selection>)
        })
    }
}

/// Returns a matcher for these metric names, or `None` if the list is empty.
fn named(metrics: &[String]) -> Result<Option<Matcher>, RegexError> {
    (!metrics.is_empty()).then(|| Matcher::any_of(METRIC_NAME, metrics)).transpose()
}

fn failed(error: impl ToString) -> SourceError {
    SourceError(error.to_string())
}

fn not_leader(partition: PartitionId) -> SourceError {
    SourceError(format!("this node no longer leads partition {partition}"))
}

struct Selected(select::Selection);

#[async_trait]
impl Selection for Selected {
    async fn next(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, SourceError> {
        let batch = self.0.next_batch().await.map_err(failed)?;
        Ok(batch.map(|batch| Box::new(Batch { batch, scratch: SampleColumns::default() }) as Box<dyn SeriesBatch>))
    }
}

struct Batch {
    batch: select::SeriesBatch,
    scratch: SampleColumns,
}

impl SeriesBatch for Batch {
    fn len(&self) -> usize {
        self.batch.len()
    }

    fn series(&mut self, i: usize) -> Result<SeriesSamples<'_>, SourceError> {
        let samples = self.batch.samples(i, &mut self.scratch).map_err(failed)?;
        Ok(SeriesSamples {
            labels: self.batch.label_bytes(i),
            ts: samples.ts,
            values: samples.values,
            start_ts: samples.start_ts,
            histogram_ts: samples.histogram_ts,
            histograms: samples.histograms,
            histogram_start_ts: samples.histogram_start_ts,
        })
    }
}
