//! Plan execution on DataFusion. It consists of thin logical nodes ([`logical`]) and a single `ExecutionPlan`
//! implementation ([`operator_exec`]). Each operator has its own submodule, which `dispatch` selects.
//!
//! Operators work with rows ([`crate::batch`]) and the query's [`context::QueryContext`]. DataFusion provides the plan
//! tree, parallel partitions, the memory pool, cancellation by dropping the stream, and `EXPLAIN`. Its optimizer rules
//! are disabled, because the plan has already been rewritten and its nodes are opaque to those rules.

mod condensing;
pub mod context;
pub mod logical;
pub mod operator_exec;

mod collected_rows;
mod concurrent_joins;
mod dispatch;
pub(crate) mod input;
mod keys;
mod match_log;
pub(crate) mod operator_context;
mod operator_metrics;
mod order;
mod read_id;
mod report;
mod reuse;
mod share;
mod shared_scans;
pub(crate) mod small_scan;
mod stage;
mod task;

mod absent;
mod accumulate;
mod aggregate;
mod as_classic;
mod broadcast_join;
mod check_matches;
mod count_values;
mod histogram;
mod info;
pub(crate) mod inline;
mod instant;
mod join;
mod map;
mod matrix_selector;
mod merge;
mod probe;
mod quantile;
mod range;
mod relabel;
mod scalar;
mod scan;
mod select;
mod set;
mod sort;
mod sources;
mod topk;

pub(crate) use concurrent_joins::ConcurrentJoins;
pub use context::{Limits, QueryContext};
pub(crate) use match_log::MatchRecord;
pub use matrix_selector::{raw_request, unpack as unpack_raw};
pub use merge::SAME_LABELSET;
pub use operator_metrics::{OperatorStats, OperatorTotals, measured};
pub use order::sort_by;
pub(crate) use probe::Probe;
pub(crate) use read_id::ReadId;
pub use report::QueryReport;
pub use reuse::ReuseCounter;
pub use scan::request_of;
pub(crate) use select::{check_units, leaf_request};
pub use shared_scans::SharedScans;
pub use task::query_task;

use datafusion::common::Result;
use futures::stream::BoxStream;

use crate::batch::RowBatch;

/// The stream of row batches between two operators.
pub(crate) type RowStream = BoxStream<'static, Result<RowBatch>>;
