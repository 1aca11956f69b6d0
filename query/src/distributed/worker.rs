//! The worker, which runs plan fragments for the coordinators of queries.

mod bundles;

use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder, TaskContext};
use datafusion_proto::bytes::physical_plan_from_bytes_with_extension_codec;
use futures::future::try_join_all;
use pharos_memory::MemoryBudget;
use pharos_model::{Clock, Opaque, TimeRange};
use pharos_overload::Permits;
use prometheus::core::Collector;

use super::channel::RunRequest;
use super::codec::PlanCodec;
use super::fragment::{FragmentExec, WorkerContext};
use super::recent_reads::RecentReads;
use super::tracking::{Changes, Tracking, WorkerRevision};
use super::trailer::Failure;
use super::worker_request::{PREPARE_PREFIX, WorkerRequest, WorkerResponse, decode, encode};
use super::worker_throttle::WorkerThrottle;
use crate::error::QueryError;
use crate::exec::{Probe, check_units};
use crate::source::{ChangesSince, ReadUnit, SeriesSource, estimate};

/// A worker that runs plan fragments over the partitions that its node holds. Cheap to clone.
#[derive(Clone)]
pub struct Worker {
    pub(super) worker_context: Arc<WorkerContext>,
    /// The context from which each fragment derives its own.
    task: Opaque<Arc<TaskContext>>,
    reads: Arc<RecentReads>,
    pub(super) throttle: WorkerThrottle,
    incarnation: u64,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}

impl Worker {
    /// Creates a standalone worker without a memory limit.
    pub fn new(source: Arc<dyn SeriesSource>, clock: Arc<dyn Clock>, incarnation: u64) -> Self {
        Self::at(WorkerContext { source, clock, memory: MemoryBudget::unlimited() }, incarnation)
    }

    /// Creates a worker over the series of a node. The limits of each query arrive with its plan. `incarnation` must be
    /// different for each start of the process, because tracked changes to samples do not survive a restart.
    pub fn at(worker_context: WorkerContext, incarnation: u64) -> Self {
        Self {
            worker_context: Arc::new(worker_context),
            task: Opaque::new(Arc::new(TaskContext::from(&bare_state()))),
            reads: Arc::default(),
            throttle: WorkerThrottle::new(),
            incarnation,
        }
    }

    /// Returns the collector for the node's metrics registry.
    pub fn collector(&self) -> Box<dyn Collector> {
        Box::new(self.reads.evictions.clone())
    }

    /// Holds back what [`Self::serve_unless_overloaded`] serves. Returns the number of refusals since the last call.
    pub fn throttle(&self, permits: Permits) -> u64 {
        self.throttle.adjust(permits)
    }

    /// Returns for how long the fragments that can be held back have been running since the last call.
    pub fn take_busy(&self) -> Duration {
        self.throttle.take_busy()
    }

    /// Starts a fragment. Dropping the stream cancels it.
    pub(super) fn run(&self, request: &RunRequest) -> datafusion::common::Result<SendableRecordBatchStream> {
        let plan = physical_plan_from_bytes_with_extension_codec(&request.plan, &self.task, &PlanCodec)?;
        let view = self.reads.view(request.read, &self.worker_context.source);
        FragmentExec::of(&plan)?.run_on(view, &self.worker_context, &self.task)
    }

    /// Returns whether [`Self::respond`] needs less time for a request than a handoff to the query threads would take.
    pub fn responds_quickly(request: &[u8]) -> bool {
        request.starts_with(&PREPARE_PREFIX)
    }

    /// Handles a request that was sent with [`super::Channels::call`]. Errors are encoded in the response. Dropping the
    /// future cancels the request.
    pub async fn respond(&self, request: &[u8]) -> Vec<u8> {
        let response = match decode(request) {
            Ok(request) => self.execute(request).await,
            Err(error) => Err(QueryError::Internal(error.to_string())),
        };
        encode(&response.unwrap_or_else(|error| WorkerResponse::Failed(Failure::from_error(error))))
    }

    async fn execute(&self, request: WorkerRequest) -> Result<WorkerResponse, QueryError> {
        let source = &self.worker_context.source;
        match request {
            WorkerRequest::Prepare { read, layout_epoch, tracking, probes } => {
                let view = self.reads.view(read, source);
                let (changes, are_empty) = self.prepare(&*view, layout_epoch, tracking, &probes).await?;
                Ok(WorkerResponse::Prepared { changes, are_empty })
            }
            WorkerRequest::Estimate { request, units } => {
                self.check(&units)?;
                Ok(WorkerResponse::Estimated(estimate(&**source, &units, &request).await?))
            }
        }
    }

    /// Returns the changes that `tracking` asks for, and whether each probe selects nothing.
    async fn prepare(
        &self,
        view: &dyn SeriesSource,
        layout_epoch: u64,
        tracking: Option<Tracking>,
        probes: &[Probe],
    ) -> Result<(Option<Changes>, Vec<bool>), QueryError> {
        // Tracking starts first, so that a series which appears after its probe counts as a change.
        let changes = match tracking {
            Some(tracking) => Some(self.track_changes(view, tracking).await?),
            None => None,
        };

        probes.iter().try_for_each(|probe| self.check(&probe.units))?;
        let mut are_empty =
            try_join_all(probes.iter().map(|probe| view.has_nothing(&probe.units, &probe.request))).await?;
        // If the layouts differ, the fragments find out which node has to refresh them.
        if view.layout_epoch() != layout_epoch {
            are_empty.fill(false);
        }

        Ok((changes, are_empty))
    }

    async fn track_changes(
        &self,
        source: &dyn SeriesSource,
        Tracking { tracked, since }: Tracking,
    ) -> Result<Changes, QueryError> {
        self.check(&tracked.units)?;
        let earlier = since.as_ref().filter(|since| since.incarnation == self.incarnation);
        let ChangesSince { revision, mut changed } =
            source.track_changes(&tracked, earlier.map(|earlier| &earlier.revision)).await?;
        if since.is_some() && earlier.is_none() {
            changed.push(TimeRange::ALL);
        }
        Ok(Changes { worker_revision: WorkerRevision { incarnation: self.incarnation, revision }, changed })
    }

    /// Rejects units that do not exist.
    pub(super) fn check(&self, units: &[ReadUnit]) -> Result<(), QueryError> {
        check_units(units, self.worker_context.source.partitions())
    }
}

/// Returns a session state without DataFusion's rules and functions, which this crate's operators do not need.
fn bare_state() -> SessionState {
    SessionStateBuilder::new()
        .with_analyzer_rules(Vec::new())
        .with_optimizer_rules(Vec::new())
        .with_physical_optimizer_rules(Vec::new())
        .build()
}
