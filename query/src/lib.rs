//! The query engine: the typed plan, the DataFusion operators and the PromQL functions. This is the only crate that
//! depends on DataFusion.
//!
//! [`engine`] parses a query, [`lower`] turns it into a typed [`plan`], and the plan's passes rewrite it. [`exec`] then
//! binds the plan to the evaluation times and runs it on DataFusion over a [`source`], calling the pure kernels in
//! [`functions`]. Operators exchange batches with one row per series ([`batch`]).

pub mod engine;
pub mod error;
pub mod source;
pub mod value;

pub mod alert_history;
pub mod annotation;
pub mod batch;
pub mod distributed;
pub mod exec;
pub mod fetch_limits;
pub mod functions;
pub mod lower;
pub mod memory;
pub mod placement;
pub mod plan;
mod point;
mod priority;
mod range;
pub mod read_plan;
mod read_unit;
pub mod resolution;
pub mod results_cache;
mod session;
pub mod sql;
mod table_scan;
pub mod view;
pub mod warning;
mod wire;

pub mod memory_source;
pub mod script;
#[cfg(feature = "testing")]
pub mod testing;

/// Stack size for threads that run queries. It fits the recursion for the deepest expression that the parser accepts.
pub const THREAD_STACK_BYTES: usize = 16 << 20;

pub use engine::{Engine, EngineOptions, QueryOptions, QueryRange, QueryRuntimes};
pub use error::QueryError;
pub use exec::SharedScans;
pub use priority::Priority;
pub use resolution::Resolution;
pub use value::{HistogramSample, Point, QueryOutcome, QueryStats, ReusedSamples, Series, Value, VectorElement};
pub use warning::{Warning, WarningKind};
