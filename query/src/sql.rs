//! Read-only SQL over metrics. [`crate::Engine::sql`] is the entry point.
//!
//! `parse` bounds and parses a statement, and `planner` resolves its tables: metrics (`table`), `promql` results,
//! `history` and the `information_schema`. After DataFusion has optimized the plan, `aggregates` and `push_down` move
//! partial aggregation into the scans, and `guard` makes every operator obey the query's limits. `scans` reads the
//! partitions, and `output` and `flight` encode the rows.
//!
//! Invariant: the planner knows no other tables, so a statement cannot name a file, a URL or a setting.

mod aggregates;
mod columns;
mod error;
mod filters;
mod flight;
mod functions;
mod guard;
mod history;
mod host;
mod information_schema;
mod output;
mod parse;
mod plan_size;
mod planner;
mod promql;
mod provider;
mod push_down;
mod rows;
mod scans;
mod session;
mod stream_plan;
mod table;

pub use flight::{StartSql, serve_flight};
pub use host::Catalog;
pub(crate) use host::{Host, PromqlCall, SqlContext};
pub use output::{Format, Output};
pub use rows::SqlRows;
pub(crate) use session::SqlSession;
