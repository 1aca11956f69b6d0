//! What a SQL statement needs from the node and the engine.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_memory::Account;
use pharos_model::{Matcher, StringList, TimeRange, TimestampMs};
use prometheus::IntCounter;
use tokio::runtime::Handle;

use crate::distributed::{Placement, Transport};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::value::QueryOutcome;
use crate::warning::Warning;

/// The index and the tenant limits, as one caller sees them. The node implements it.
pub trait Catalog: Send + Sync {
    /// Returns the sorted names of the metrics.
    fn metrics(&self, memory: Arc<Account>) -> BoxFuture<'_, Result<StringList, QueryError>>;

    /// Returns the sorted label names of a metric, or none if it does not exist.
    fn labels(&self, metric: String, memory: Arc<Account>) -> BoxFuture<'_, Result<StringList, QueryError>>;

    /// Checks the length of a time range that is about to be read.
    fn check_length(&self, length_ms: i64) -> Result<(), QueryError>;
}

/// The engine, for the duration of one statement. It does its work on the query threads.
pub(crate) trait Host: Send + Sync {
    fn metrics(&self) -> BoxFuture<'_, Result<StringList, QueryError>>;
    fn labels(&self, metric: String) -> BoxFuture<'_, Result<StringList, QueryError>>;
    fn promql(&self, call: PromqlCall) -> BoxFuture<'_, Result<QueryOutcome, QueryError>>;
    fn check_length(&self, length_ms: i64) -> Result<(), QueryError>;
    /// Reports the scan of a table, and returns warnings for the result.
    fn observe(&self, matchers: &[Matcher]) -> Vec<Warning>;
    /// Returns the samples of a metric, including staleness markers.
    fn samples(&self, metric: &'static str, range: TimeRange) -> BoxFuture<'_, Result<QueryOutcome, QueryError>>;
    /// Returns an account for temporary memory.
    fn account(&self) -> Account;
}

/// The arguments of `promql()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PromqlCall {
    pub text: String,
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// `None` for an instant query.
    pub step_ms: Option<i64>,
}

/// The node's state for one statement.
pub(crate) struct SqlContext {
    pub host: Box<dyn Host>,
    pub query: Arc<QueryContext>,
    pub now_ms: TimestampMs,
    /// The time range that metric tables cover.
    pub range: TimeRange,
    /// The query threads, on which scans run.
    pub threads: Handle,
    pub placement: Option<Arc<dyn Placement>>,
    pub transport: Option<Arc<dyn Transport>>,
    /// Counts the scans that are repeated without a node that failed.
    pub retries: IntCounter,
}

impl fmt::Debug for SqlContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlContext").finish_non_exhaustive()
    }
}
