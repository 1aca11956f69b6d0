//! Read-only SQL over metrics. [`crate::Engine::sql`] is the entry point.
//!
//! A statement runs in a `child` process, which a node takes from its `pool` and controls through `process`. The two
//! exchange `message`s.
//!
//! In the child, `parse` parses the statement, and `planner` resolves its tables: metrics (`table`), `promql` results,
//! `history` and the `information_schema`. `corrections` makes DataFusion agree with DuckDB. After the plan has been
//! optimized, `aggregates` and `push_down` move partial aggregation into the scans. `encoder` writes the rows.
//!
//! The child has no data. It reads through its `client` from the node's `server`, which applies the caller's scope and
//! limits, and reads partitions with `scans`. The node passes the result on as `output`, or as `rows` for `flight`.
//!
//! Invariants: a node never parses, plans or evaluates a statement itself. The planner knows no other tables, so a
//! statement cannot name a file, a URL or a setting.

mod aggregates;
mod child;
mod client;
mod columns;
mod corrections;
mod encoder;
mod error;
mod filters;
mod flight;
mod format;
mod functions;
mod history;
mod host;
mod information_schema;
mod message;
mod output;
mod parse;
mod planner;
mod pool;
mod process;
mod promql;
mod provider;
mod push_down;
mod rows;
mod scans;
mod server;
mod session;
mod stream_plan;
mod table;

pub use child::{MeteredAllocator, run_child};
pub use flight::{StartSql, serve_flight};
pub use format::Format;
pub use host::Catalog;
pub(crate) use host::{Host, PromqlCall, SqlContext};
pub use message::CHILD_ARGUMENT;
pub(crate) use message::Job;
pub use output::Output;
pub(crate) use output::OutputSender;
pub(crate) use pool::{Pool, PoolMetrics};
pub use rows::SqlRows;
