//! Decides which server of a Prometheus HA pair owns each timestamp (ADR 34).
//!
//! The Raft log of a tenant's home partition grants slices of sample time. [`Elections`] is the state of that log, and
//! each node asks it through a [`Tracker`]. Filtering requests is left to [`crate::receive`]. In this module, "cluster"
//! and "replica" are the values of the labels that name a pair and one of its servers.
//!
//! Invariant: a timestamp never gets a second owner while its pair is known, so an outdated copy of a pair is safe.

mod elections;
mod pair;
mod settings;
mod tracker;

pub use elections::Elections;
pub use pair::{Pair, Slice};
pub use settings::Settings;
pub(crate) use tracker::Verdict;
pub use tracker::{ElectionLog, Tracker};

#[cfg(test)]
pub(crate) mod tests;
