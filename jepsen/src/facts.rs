//! Information about a run that is not part of its history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::check::limit::TimeBounds;

/// The settings and observations that the checkers need in addition to the history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Facts {
    pub seed: u64,
    pub command: String,
    pub nodes: usize,
    pub scrape_interval_seconds: u64,
    /// Whether each writer is bound to one node, and so is not served while that node is down.
    #[serde(default)]
    pub bound: bool,
    #[serde(default)]
    pub time_bounds: TimeBounds,
    #[serde(default)]
    pub has_pending_alerts: bool,
    /// The name of the disaster, if the run had one instead of faults.
    #[serde(default)]
    pub disaster: Option<String>,
    pub faults: BTreeMap<String, u64>,
    /// Counts of what the nodes did, from their own metrics.
    pub coverage: BTreeMap<String, f64>,
    /// The faults that are not possible on this machine or with these settings, each with the reason.
    pub skipped: BTreeMap<String, String>,
    pub crashes: Vec<String>,
    /// Process log lines that no node should write.
    pub alarms: Vec<String>,
    /// The error that stopped the run early, if any.
    pub broken: Option<String>,
}
