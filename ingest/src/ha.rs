//! Decides which server of a Prometheus HA pair has its samples stored (ADR 34).
//!
//! The Raft log of a tenant's home partition elects a server, and follows its progress. [`Elections`] is the state of that log, and
//! each node asks it through a [`Tracker`]. Filtering requests is left to [`crate::receive`]. In this module, "cluster"
//! and "replica" are the values of the labels that name a pair and one of its servers.
//!
//! The same log follows the progress of a tenant's [`Sources`], which each node reports through a [`SourceTracker`] (ADR 68).
//!
//! Invariant: the elected server's samples are stored only within its slice, and only before it can have been replaced.

mod ahead;
mod elections;
mod pair;
mod progress;
mod sent;
mod settings;
mod source_tracker;
mod sources;
mod targets;
mod tracker;

pub use elections::Elections;
pub use pair::{Pair, Slice};
pub(crate) use sent::Sent;
pub use settings::{Settings, SourceSettings, SourceTimes};
pub use source_tracker::{ReportContext, SourceTracker};
pub use sources::{PushedName, Repair, Source, SourceState, Sources};
pub use tracker::{ElectionLog, Tracker};
pub(crate) use tracker::{Treatment, Verdict};

#[cfg(test)]
pub(crate) mod tests;
