//! Whether receivers are notified of an alert, and what suppresses it.

use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Fingerprints of the alerts because of which nobody is notified.
    pub inhibited_by: Vec<String>,
    /// Names of time intervals. Known of an alert in a group alone: it may be in others, too.
    pub muted_by: Vec<String>,
    /// Ids of silences.
    pub silenced_by: Vec<String>,
    pub state: State,
}

/// Every alert is looked at when it is asked for, so none is `unprocessed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Active,
    Suppressed,
}
