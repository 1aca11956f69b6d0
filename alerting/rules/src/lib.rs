//! Rule files, and what becomes of their rules.
//!
//! [`manager`] has a task for each group, which evaluates it at its slots on the node that leads its partition. What an evaluation
//! changes goes to that partition's log first, and only then are samples written and alerts sent: so whoever leads next knows all that was
//! sent, and of two nodes that evaluate a group at once one alone counts. Only a full disk keeps nobody from notifying; the log has the changes
//! once there is space. The next leader evaluates recording rules at the slots that were missed.

pub mod check;
pub mod group;

mod file;

pub mod alert;
pub mod evaluate;
pub mod recording;
pub mod state;
pub mod store;

mod changes;
pub mod record;
mod resume;
pub mod snapshot;
pub mod state_log;

pub mod configured_group;
pub mod manager;
pub mod metrics;
pub mod notify;
mod order;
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

/// Why an evaluation of a rule failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The store's own words.
    #[error("{0}")]
    Store(String),
    /// Why the log did not take what the evaluation changes.
    #[error("the state of the rule group could not be kept: {0}")]
    Log(String),
    #[error("an alert with its labels and annotations has {bytes} bytes, the limit is {limit}")]
    AlertTooLarge { bytes: usize, limit: usize },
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
