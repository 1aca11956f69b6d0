//! Query errors. Their messages and error types match those of the Prometheus API.

use datafusion::common::DataFusionError;
use pharos_memory::MemoryError;
use pharos_model::PartitionId;
use pharos_model::partition::NoReplica;
use pharos_storage::select::{LookupError, ReadError};

use crate::fetch_limits::FetchLimitError;
use crate::functions::FunctionError;
use crate::placement::WorkerId;

const OUTDATED_LAYOUT: &str = "unexpected error: the layouts of tenants changed during the query";

/// The reason why a query failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum QueryError {
    /// The expression is not valid PromQL or has a type error. The message includes the position. API error type
    /// `bad_data`.
    #[error("{0}")]
    Parse(String),
    /// Evaluation failed on the data, for example because of many-to-many matching. API error type `execution`.
    #[error("{0}")]
    Execution(String),
    /// A remote read endpoint failed, and the query cannot do without it. API error type `execution`, as in Prometheus.
    #[error("{0}")]
    RemoteStore(String),
    #[error("query timed out in {phase}")]
    Timeout { phase: &'static str },
    #[error("query was canceled in {phase}")]
    Canceled { phase: &'static str },
    #[error("this tenant already has {limit} queries waiting on this node (--query.max-queued-per-tenant)")]
    QueueFull { limit: usize },
    #[error("this node is overloaded: {0}")]
    Overloaded(Shed),
    #[error("query processing would load too many samples into memory in {phase}")]
    TooManySamples { phase: &'static str },
    #[error("the query needs more than its memory limit of {limit_bytes} bytes (--query.max-memory)")]
    MemoryLimit { limit_bytes: usize },
    /// The query selects more than its tenants allow. API error type `execution`.
    #[error(transparent)]
    FetchLimit(#[from] FetchLimitError),
    /// The memory budget shared by all queries is insufficient. API error type `execution` if the query can never fit,
    /// and otherwise `unavailable`.
    #[error(transparent)]
    Memory(#[from] MemoryError),
    #[error("{0}")]
    Read(#[from] ReadError),
    /// No worker is available for some of the partitions. API error type `internal`.
    #[error(transparent)]
    Unplaced(#[from] NoReplica),
    /// A worker became unreachable or failed to read its partitions. The query may be retried without it. API error
    /// type `internal`.
    #[error("worker {worker}: {reason}")]
    Worker { worker: WorkerId, reason: String },
    /// Like [`Self::Worker`], for a worker that cannot read its replica of one partition now.
    #[error("worker {worker}: {reason}")]
    UnreadableReplica { worker: WorkerId, partition: PartitionId, reason: String },
    /// The partitions were chosen by older layouts than those of the node that read them, which is `worker` unless it
    /// is this node. The read is retried with current layouts.
    #[error("{}{OUTDATED_LAYOUT}", .worker.as_ref().map(|worker| format!("worker {worker}: ")).unwrap_or_default())]
    OutdatedLayout { worker: Option<WorkerId> },
    /// A source of a view gave no complete response. API error type `unavailable`.
    #[error("{0}")]
    SourceUnavailable(String),
    /// A bug in the engine, not a problem with the query or the data. API error type `internal`.
    #[error("unexpected error: {0}")]
    Internal(String),
}

/// The way in which an overloaded node has shed a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shed {
    #[error("{waiting} queries are waiting, and more would use up --web.max-connections")]
    Backlog { waiting: usize },
    #[error("the request has waited too long for its turn")]
    Waited,
    #[error("the query was canceled, because scrapes or rules need its CPU time")]
    Canceled,
    #[error("it takes no further queries from other nodes, because scrapes or rules need its CPU time")]
    OnWorker,
}

impl QueryError {
    /// Returns the partition whose replica could not be read, on this node or on a worker.
    pub fn unreadable_replica(&self) -> Option<PartitionId> {
        match self {
            Self::Read(ReadError::Elsewhere { partition, .. }) | Self::UnreadableReplica { partition, .. } => {
                Some(*partition)
            }
            _ => None,
        }
    }

    /// Returns whether the query needs more memory than one query may have.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        matches!(self, Self::MemoryLimit { .. } | Self::Memory(MemoryError::TooMuch { .. }))
    }

    /// Extracts a query error from DataFusion's wrappers. `memory_bytes_max` is the limit of the query's memory pool,
    /// which is reported if the pool is exhausted.
    pub(crate) fn from_datafusion(error: &DataFusionError, memory_bytes_max: usize) -> Self {
        match error {
            DataFusionError::ResourcesExhausted(_) => Self::MemoryLimit { limit_bytes: memory_bytes_max },
            DataFusionError::External(inner) => match inner.downcast_ref::<Self>() {
                Some(own) => own.clone(),
                None => match inner.downcast_ref::<DataFusionError>() {
                    Some(nested) => Self::from_datafusion(nested, memory_bytes_max),
                    None => Self::Internal(inner.to_string()),
                },
            },
            DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => {
                Self::from_datafusion(inner, memory_bytes_max)
            }
            DataFusionError::Shared(inner) => Self::from_datafusion(inner, memory_bytes_max),
            DataFusionError::Collection(errors) => match errors.first() {
                Some(first) => Self::from_datafusion(first, memory_bytes_max),
                None => Self::Internal(error.to_string()),
            },
            other => Self::Internal(other.to_string()),
        }
    }
}

/// Wraps a query error so that it can pass through DataFusion. [`QueryError::from_datafusion`] unwraps it.
pub(crate) fn fail(error: impl Into<QueryError>) -> DataFusionError {
    DataFusionError::External(Box::new(error.into()))
}

impl From<FunctionError> for QueryError {
    fn from(error: FunctionError) -> Self {
        Self::Execution(error.to_string())
    }
}

impl From<LookupError> for QueryError {
    fn from(error: LookupError) -> Self {
        match error {
            LookupError::Read(error) => error.into(),
            LookupError::Memory(error) => error.into(),
        }
    }
}
