//! Runs the reads that accept a partial response. They take the ordinary path unless some group has no quorum. See
//! `docs/adr/0054-reads-without-a-quorum.md`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_model::ReadScope;
use pharos_query::exec::context::PHASE_EVALUATION;
use pharos_query::source::{Local, ReadError, SeriesSource};
use pharos_query::{QueryError, Warning, WarningKind};
use pharos_replica::outage::Outage;
use pharos_watch::Latest;
use prometheus::{IntCounter, Registry};
use tokio::time::{Instant, sleep, timeout_at};

use crate::Node;
use crate::read::all_partitions::ClusterPartitions;
use crate::read::workers::with_address;

/// How often a running read checks whether a quorum has been lost, so that it does not wait for silent nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a read needs a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completeness {
    Required,
    /// The read may be partial. A second attempt must end within the timeout of the first.
    Optional {
        timeout: Duration,
    },
}

#[derive(Debug)]
pub(crate) struct PartialReads {
    partitions: ClusterPartitions,
    responses: IntCounter,
}

impl PartialReads {
    pub(crate) fn new(partitions: ClusterPartitions, registry: &Registry) -> Result<Self, prometheus::Error> {
        let responses = pharos_model::metrics::counter(
            registry,
            "pharos_query_partial_responses_total",
            "Queries and lookups that returned a partial response, because some group had no quorum.",
        )?;
        Ok(Self { partitions, responses })
    }
}

impl Node {
    /// Finds out what can be read at the moment.
    pub async fn survey_outage(&self) -> Arc<Outage> {
        Arc::new(Outage::survey(Arc::clone(&self.local)).await)
    }

    /// Returns a source with which this node reads all that `outage` has left reachable.
    pub fn source_during(&self, outage: &Arc<Outage>) -> Arc<dyn SeriesSource> {
        let partitions = self.partial_reads.partitions.during(Arc::clone(outage));
        let source = Local::new(outage.clone()).with_all_partitions(Arc::new(partitions));
        Arc::new(source.with_fetched_bytes_max(self.source.fetched_bytes_max()))
    }

    /// Runs `read`, which gets the outage that it must work around, if there is one and the read may be partial. Returns
    /// its result, and warnings if that is partial.
    pub async fn read_with<'a, T>(
        &self,
        scope: &ReadScope,
        completeness: Completeness,
        read: impl Fn(Option<Arc<Outage>>) -> BoxFuture<'a, Result<T, QueryError>>,
    ) -> Result<(T, Vec<Warning>), QueryError> {
        let result = match completeness {
            Completeness::Optional { timeout } if self.local.is_clustered => {
                Box::pin(self.read_reachable(scope, Instant::now() + timeout, read)).await
            }
            _ => read(None).await.map(|found| (found, Vec::new())),
        };
        result.map_err(|error| with_address(error, &self.local.locator.topology.latest()))
    }

    /// The ordinary attempt applies its timeout itself, and a view may still respond without a source when that expires.
    async fn read_reachable<'a, T>(
        &self,
        scope: &ReadScope,
        ends: Instant,
        read: impl Fn(Option<Arc<Outage>>) -> BoxFuture<'a, Result<T, QueryError>>,
    ) -> Result<(T, Vec<Warning>), QueryError> {
        let outage = match until(ends, self.suspected_outage(scope)).await? {
            Some(outage) => outage,
            None => tokio::select! {
                biased;
                result = read(None) => match result {
                    Err(error) if may_lack_quorum(&error) => until(ends, self.current_outage(scope)).await?.ok_or(error)?,
                    result => return Ok((result?, Vec::new())),
                },
                outage = self.outage_behind_delay(scope) => outage,
            },
        };

        let found = until(ends, read(Some(Arc::clone(&outage)))).await??;
        let warnings: Vec<_> =
            outage.warnings().into_iter().map(|text| Warning::new(WarningKind::Partial, text)).collect();
        self.partial_reads.responses.inc_by(u64::from(!warnings.is_empty()));
        Ok((found, warnings))
    }

    /// An election alone is no reason to give up the ordinary path, so the failure detector must agree.
    async fn suspected_outage(&self, scope: &ReadScope) -> Option<Arc<Outage>> {
        if Outage::is_suspected(&self.local) { self.current_outage(scope).await } else { None }
    }

    async fn current_outage(&self, scope: &ReadScope) -> Option<Arc<Outage>> {
        Some(self.survey_outage().await)
            .filter(|outage| scope.tenants().iter().any(|part| outage.concerns(&part.tenant)))
    }

    /// Never completes if a read is slow for another reason than an outage.
    async fn outage_behind_delay(&self, scope: &ReadScope) -> Arc<Outage> {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(outage) = self.suspected_outage(scope).await {
                return outage;
            }
        }
    }
}

async fn until<T>(ends: Instant, work: impl Future<Output = T>) -> Result<T, QueryError> {
    timeout_at(ends, work).await.map_err(|_| QueryError::Timeout { phase: PHASE_EVALUATION })
}

/// Workers report errors as text, and a manifest pointer fails like the object store, so only a survey can tell.
fn may_lack_quorum(error: &QueryError) -> bool {
    matches!(
        error,
        QueryError::Worker { .. }
            | QueryError::UnreadableReplica { .. }
            | QueryError::Unplaced(_)
            | QueryError::Read(ReadError::Stopped(_) | ReadError::Elsewhere { .. } | ReadError::ObjectStore(_))
    )
}
