//! Recording and alerting rules: parsing rule files, evaluating rule groups, and replicating their state.
//!
//! [`manager`] runs a task for each group. The task evaluates the group at its slots (scheduled evaluation times) while
//! this node leads the group's partition. A new leader evaluates recording rules at the slots that were missed.
//!
//! An evaluation commits its changes to the partition's Raft log before it writes samples or sends alerts. The next
//! leader therefore knows every alert that was sent, and if two nodes evaluate a group at once, only one evaluation
//! takes effect. The exception is a full disk, which does not block alerts. The changes are then committed once there
//! is space.

pub mod check;
pub mod group;
pub mod single_group;
pub mod uploaded_file;
mod uploaded_group;

mod file;

pub mod alert;
pub mod decide;
pub mod deduction;
pub mod doubt;
pub mod evaluate;
pub mod gap;
pub mod input_warning;
pub mod inputs;
pub mod recording;
pub mod recordings;
pub mod state;
pub mod store;

mod adopt;
mod changes;
pub mod emergency_alerts;
pub mod record;
mod resume;
pub mod snapshot;
pub mod state_log;

pub mod configured_group;
pub mod late_sources;
pub mod manager;
pub mod metrics;
mod moved;
pub mod notify;
mod order;
pub mod replay;
pub mod restore;
pub mod slot;
pub mod status;
pub mod unit_test;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod upstream_tests;

/// The reason why the evaluation of a rule failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// An error from the store, passed on unchanged.
    #[error("{0}")]
    Store(String),
    /// The evaluation's changes could not be committed to the Raft log.
    #[error("the state of the rule group could not be persisted: {0}")]
    Log(String),
    #[error("an alert with its labels and annotations has {bytes} bytes, the limit is {limit}")]
    AlertTooLarge { bytes: usize, limit: usize },
    #[error("the labels and annotations of the rule's alerts exceed the limit of {limit} bytes")]
    AlertsTooLarge { limit: usize },
    #[error("it panicked: {0}")]
    Panicked(String),
    #[error("vector contains metrics with the same labelset after applying rule labels")]
    SameSeries,
    #[error("vector contains metrics with the same labelset after applying alert labels")]
    SameAlert,
    #[error("exceeded limit of {limit} with {series} series")]
    SeriesLimit { limit: usize, series: usize },
    #[error("exceeded limit of {limit} with {alerts} alerts")]
    AlertLimit { limit: usize, alerts: usize },
}
