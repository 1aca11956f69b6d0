//! Spreads the scan of a table over local threads and over the nodes that hold the other partitions.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::memory_pool::MemoryReservation;
use pharos_model::duration::format_ms;
use pharos_model::partition::NoReplica;

use super::host::SqlContext;
use crate::distributed::{WorkerId, WorkerUnits, scan_on_worker};
use crate::error::{QueryError, fail};
use crate::read_plan::{ReadKind, ReadPlan};
use crate::read_unit::partitions_of_units;
use crate::source::{ReadUnit, partitions_of, plain_request};
use crate::table_scan::{Buckets, ChunkStream, ChunkWriter, TableScan, produce};
use crate::warning::about_lookback;

/// The scan of one table, in shares that run in parallel.
pub(super) struct Scans {
    context: Arc<SqlContext>,
    scan: TableScan,
    shares: Vec<Share>,
}

#[derive(Clone)]
struct Share {
    /// `None` for this node.
    worker: Option<WorkerId>,
    units: Vec<ReadUnit>,
}

impl Scans {
    pub(super) fn plan(context: Arc<SqlContext>, scan: TableScan, threads: usize) -> Result<Arc<Self>> {
        let request = plain_request(&context.query.tenant, &scan.matchers, scan.range);
        if let Some(scope) = context.query.scope().filter(|_| !scan.range.is_empty()) {
            for warning in about_lookback(scope, [(&scan.matchers[..], scan.range.start_ms)]) {
                context.query.annotations.warn(warning, pharos_promql::Span::default());
            }
        }
        for warning in context.host.observe(&scan.matchers) {
            context.query.annotations.warn(warning, pharos_promql::Span::default());
        }

        let may_match = partitions_of(&*context.query.source, &request);
        let units: Vec<ReadUnit> = may_match.filter(|_| !scan.range.is_empty()).collect();
        let mut shares = Vec::new();
        for Share { worker, units } in assign(&read_plan(&context, &scan), &units).map_err(fail)? {
            // A connection has a limited number of streams, and those with samples may wait for a slow client.
            let streams = if worker.is_some() && scan.buckets.is_none() { 1 } else { threads };
            let parts = units.chunks(units.len().div_ceil(streams).max(1));
            shares.extend(parts.map(|part| Share { worker: worker.clone(), units: part.to_vec() }));
        }
        if shares.is_empty() {
            shares.push(Share { worker: None, units: Vec::new() });
        }

        Ok(Arc::new(Self { context, scan, shares }))
    }

    pub(super) fn count(&self) -> usize {
        self.shares.len()
    }

    pub(super) fn open(self: &Arc<Self>, at: usize, memory: MemoryReservation) -> ChunkStream {
        let scans = Arc::clone(self);
        produce(&self.context.threads, move |mut out| async move {
            scans.read_with_retry(&scans.shares[at], &memory, &mut out).await
        })
    }

    /// Reads a share. If its node fails before it has returned a row, other replicas are tried.
    async fn read_with_retry(&self, share: &Share, memory: &MemoryReservation, out: &mut ChunkWriter) -> Result<()> {
        let mut plan = read_plan(&self.context, &self.scan);
        let mut shares = vec![share.clone()];
        loop {
            let Err(error) = self.read_all(&shares, memory, out).await else { return Ok(()) };
            if !out.rewind() {
                return Err(error);
            }
            let cause = QueryError::from_datafusion(&error, 0);
            shares = plan.retry(cause, |plan| assign(plan, &share.units)).await.map_err(|_| error)?;
        }
    }

    async fn read_all(&self, shares: &[Share], memory: &MemoryReservation, out: &mut ChunkWriter) -> Result<()> {
        for share in shares {
            self.read(share, memory, out).await?;
        }
        Ok(())
    }

    async fn read(&self, share: &Share, memory: &MemoryReservation, out: &mut ChunkWriter) -> Result<()> {
        let SqlContext { query, transport, .. } = &*self.context;
        let Some(worker) = &share.worker else { return self.scan.read(query, &share.units, memory, out).await };
        let transport = transport.as_ref().ok_or_else(|| internal_datafusion_err!("no transport reaches {worker}"))?;
        let share = WorkerUnits::new(worker.clone(), share.units.clone());
        scan_on_worker(&**transport, &share, &self.scan, query, out).await
    }
}

/// The statement has refreshed the layouts before it planned its scans.
fn read_plan(context: &SqlContext, scan: &TableScan) -> ReadPlan {
    let plan = ReadPlan::new(ReadKind::SqlScan, context.placement.clone()).with_retry_counter(context.retries.clone());
    plan.with_query_nodes(&context.query.tenant, || scan.range.start_ms, context.query.clock().now_ms())
}

/// Assigns each unit to one node.
fn assign(plan: &ReadPlan, units: &[ReadUnit]) -> Result<Vec<Share>, NoReplica> {
    let Some(snapshot) = plan.assign(&partitions_of_units(units.iter().copied()))? else {
        return Ok(vec![Share { worker: None, units: units.to_vec() }]);
    };
    let own = plan.local_worker();
    let shares = snapshot.divide(units.iter().copied()).into_iter().map(|share| Share {
        worker: Some(share.worker).filter(|worker| Some(worker) != own.as_ref()),
        units: share.units.to_vec(),
    });
    Ok(shares.collect())
}

impl fmt::Display for Scans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TableScan { matchers, range, labels, buckets } = &self.scan;
        let matchers: Vec<_> = matchers.iter().map(ToString::to_string).collect();
        write!(f, "MetricScan: {{{}}}, labels=[{}]", matchers.join(","), labels.join(","))?;
        for (name, ms, open) in [("start_ms", range.start_ms, i64::MIN), ("end_ms", range.end_ms, i64::MAX)] {
            if ms != open {
                write!(f, ", {name}={ms}")?;
            }
        }
        match buckets {
            Some(Buckets::Single) => f.write_str(", aggregated")?,
            Some(Buckets::Every(width_ms)) => write!(f, ", aggregated per {}", format_ms(*width_ms))?,
            None => {}
        }
        let remote = self.shares.iter().filter(|share| share.worker.is_some()).map(|share| share.units.len());
        write!(f, ", remote_partitions={}", remote.sum::<usize>())
    }
}
