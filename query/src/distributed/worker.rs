//! A node as one that runs parts of queries for others.

use std::sync::Arc;

use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion_distributed::{DistributedExt, WorkerQueryContext};
use pharos_model::{Clock, TimeRange};

use super::codec::PlanCodec;
use super::fragment::WorkerContext;
use super::trailer::Failure;
use super::worker_request::{WorkerRequest, WorkerResponse, WorkerRevision, decode, encode};
use crate::error::QueryError;
use crate::exec::unknown_partition;
use crate::memory::MemoryBudget;
use crate::source::{ChangesSince, SeriesSource, estimate};

/// Runs parts of queries over the partitions that it holds. Cheap to clone.
#[derive(Clone)]
pub struct Worker {
    pub(super) inner: datafusion_distributed::Worker,
    worker_context: Arc<WorkerContext>,
    incarnation: u64,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}

impl Worker {
    /// A worker by itself, with as much memory as it likes.
    pub fn new(source: Arc<dyn SeriesSource>, clock: Arc<dyn Clock>, incarnation: u64) -> Self {
        let (memory, protocol) = (MemoryBudget::unlimited(), Box::new(|| u32::MAX));
        Self::at(WorkerContext { source, clock, memory, protocol }, incarnation)
    }

    /// A worker over the series of a node. A query's limits come with its plan. `incarnation` is drawn anew for each start of the process:
    /// what has been noted of changes to samples does not outlive it.
    pub fn at(worker_context: WorkerContext, incarnation: u64) -> Self {
        let worker_context = Arc::new(worker_context);
        let of_sessions = Arc::clone(&worker_context);
        // Made once: a session is asked for with every part of every query.
        let base = bare_state();
        let session = move |mut query: WorkerQueryContext| {
            let mut state = base.clone();
            let config = query.builder.config().take().unwrap_or_default();
            *state.config_mut() =
                config.with_extension(Arc::clone(&of_sessions)).with_distributed_user_codec(PlanCodec);
            std::future::ready(Ok(state))
        };
        Self { inner: datafusion_distributed::Worker::from_session_builder(session), worker_context, incarnation }
    }

    /// Answers what [`super::Channels::ask`] has brought; an error is an answer too. Dropping the future gives up.
    pub async fn answer(&self, question: &[u8]) -> Vec<u8> {
        let answered = match decode(question) {
            Ok(question) => self.answer_to(question).await,
            Err(error) => Err(QueryError::Internal(error.to_string())),
        };
        encode(&answered.unwrap_or_else(|error| {
            WorkerResponse::Failed(Failure::from_error(error, (self.worker_context.protocol)()))
        }))
    }

    async fn answer_to(&self, question: WorkerRequest) -> Result<WorkerResponse, QueryError> {
        let source = &self.worker_context.source;
        match question {
            WorkerRequest::TrackChanges { tracked, since } => {
                self.check(&tracked.partitions)?;
                let earlier = since.as_ref().filter(|since| since.incarnation == self.incarnation);
                let ChangesSince { revision, mut changed } =
                    source.track_changes(&tracked, earlier.map(|earlier| &earlier.revision)).await?;
                if since.is_some() && earlier.is_none() {
                    changed.push(TimeRange::ALL);
                }
                Ok(WorkerResponse::Changes {
                    worker_revision: WorkerRevision { incarnation: self.incarnation, revision },
                    changed,
                })
            }
            WorkerRequest::Estimate { request, partitions } => {
                self.check(&partitions)?;
                Ok(WorkerResponse::Estimated(estimate(&**source, &partitions, &request).await?))
            }
        }
    }

    /// Refuses partitions that there are not.
    fn check(&self, partitions: &[usize]) -> Result<(), QueryError> {
        let count = self.worker_context.source.partitions();
        match partitions.iter().find(|partition| **partition >= count) {
            Some(unknown) => Err(unknown_partition(*unknown, count)),
            None => Ok(()),
        }
    }
}

/// A session without DataFusion's rules and functions: none is needed to run a plan of our operators.
fn bare_state() -> SessionState {
    SessionStateBuilder::new()
        .with_analyzer_rules(Vec::new())
        .with_optimizer_rules(Vec::new())
        .with_physical_optimizer_rules(Vec::new())
        .build()
}
