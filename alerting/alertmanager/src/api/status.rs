//! The status of an alert: whether it is suppressed, and by what.

use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Fingerprints of the alerts that inhibit this alert.
    pub inhibited_by: Vec<String>,
    /// Names of the time intervals that mute the alert. Set only for an alert within a group, because the alert may
    /// also be in groups that are not muted.
    pub muted_by: Vec<String>,
    /// Ids of the silences that match the alert.
    pub silenced_by: Vec<String>,
    pub state: State,
}

/// The state of an alert. It is computed on each request, so the Alertmanager's `unprocessed` state never occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Active,
    Suppressed,
}
