//! Emergency evaluation: while partitions have no quorum, one node scrapes their targets into memory and evaluates the
//! alerting rules. `docs/adr/0055-emergency-evaluation.md` has the reasons.
//!
//! Invariants: nothing is stored, no alert is resolved, and no result is used that missing data may have influenced.

// Whether this node evaluates.
mod controller;
mod witness;

// One evaluation, from the start of an outage to its end.
mod catch_up;
mod head;
mod plan;
mod session;
pub mod starved;
mod store;
mod targets;

// Which results can be trusted.
mod coverage;

// The alerts, until leaders have adopted them.
mod charges;
mod exchange;
mod ledger;

mod context;
mod metrics;

pub use context::{Context, Host, ScrapeSetup};
pub use controller::run;
pub use exchange::{Exchange, Peers, Report};
pub use metrics::Metrics;
pub use witness::ClusterView;
