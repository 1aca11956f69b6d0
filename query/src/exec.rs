//! Runs a plan on DataFusion: thin logical nodes ([`logical`]), and one
//! `ExecutionPlan` ([`operator_exec`]) whose behaviour for each operator is a file here, chosen by [`dispatch`].
//!
//! Operators see rows ([`crate::batch`]) and the query's [`context::QueryContext`]; DataFusion supplies the tree, parallel
//! partitions, the memory pool, cancellation by dropping the stream, and `EXPLAIN`. Its optimizer rules are left out: all
//! rewriting was done on the plan, and our nodes are opaque to them.

pub mod context;
pub mod logical;
pub mod operator_exec;

mod collected_rows;
mod dispatch;
pub(crate) mod input;
pub(crate) mod operator_context;
mod operator_metrics;
mod order;
mod report;
mod share;
mod shared_scans;
mod stage;
mod task;

mod absent;
mod accumulate;
mod aggregate;
mod count_values;
mod histogram;
mod info;
mod instant;
mod join;
mod map;
mod matrix_selector;
mod merge;
mod quantile;
mod range;
mod relabel;
mod scalar;
mod scan;
mod select;
mod set;
mod sort;
mod topk;

pub use context::{Limits, QueryContext};
pub use matrix_selector::{raw_request, unpack as unpack_raw};
pub use merge::SAME_LABELSET;
pub use operator_metrics::{OperatorStats, OperatorTotals, measured};
pub use order::sort_by;
pub use report::QueryReport;
pub use scan::request_of;
pub use select::unknown_partition;
pub use shared_scans::SharedScans;
pub use task::query_task;

use datafusion::common::Result;
use futures::stream::BoxStream;

use crate::batch::RowBatch;

/// What flows from one operator to the next.
pub(crate) type RowStream = BoxStream<'static, Result<RowBatch>>;
