//! What is known of a run besides its history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::check::limit::TimeBounds;

/// What judging a history needs beside it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Facts {
    pub seed: u64,
    pub command: String,
    pub nodes: usize,
    pub scrape_interval_seconds: u64,
    /// Whether writers have one node each, and so are not served while it is away.
    #[serde(default)]
    pub bound: bool,
    #[serde(default)]
    pub time_bounds: TimeBounds,
    pub faults: BTreeMap<String, u64>,
    /// What nodes did, by their own metrics.
    pub coverage: BTreeMap<String, f64>,
    /// Faults that this machine or setting cannot have.
    pub skipped: BTreeMap<String, String>,
    pub crashes: Vec<String>,
    /// Lines of nodes' logs that no node should write.
    pub alarms: Vec<String>,
    /// Why the run ended before its time.
    pub broken: Option<String>,
}
