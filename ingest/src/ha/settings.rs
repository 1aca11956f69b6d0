//! The settings of a tenant for its HA pairs and its sources, from `limits.yml`.

use std::time::Duration;

use pharos_model::labels::METRIC_NAME;

const REPORT_INTERVAL_MS_MAX: i64 = 5_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub cluster_label: String,
    pub replica_label: String,
    /// Maximum number of pairs, or 0 for no limit.
    pub clusters_max: u64,
    pub failover_timeout_ms: u64,
}

impl Default for Settings {
    /// Returns the defaults of Mimir.
    fn default() -> Self {
        let cluster_label = "cluster".to_owned();
        let replica_label = "__replica__".to_owned();
        Self { cluster_label, replica_label, clusters_max: 100, failover_timeout_ms: 30_000 }
    }
}

impl Settings {
    pub fn check(&self) -> Result<(), &'static str> {
        let labels = [self.cluster_label.as_str(), self.replica_label.as_str()];
        if labels[0] == labels[1] || labels.contains(&"") || labels.contains(&METRIC_NAME) {
            return Err("ha_cluster_label and ha_replica_label must name two different labels other than __name__");
        }
        if !(1_000..=15 * 60_000).contains(&self.failover_timeout_ms) {
            return Err("ha_tracker_failover_timeout must be between 1s and 15m");
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSettings {
    pub label: String,
    pub sources_max: u64,
    pub times: SourceTimes,
}

/// The times that follow from `source_late_after`. Replicas apply reports by them, so they are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceTimes {
    pub late_after_ms: i64,
}

impl SourceTimes {
    pub fn report_interval(self) -> Duration {
        Duration::from_millis(self.report_interval_ms().unsigned_abs())
    }

    /// Returns the age of its progress up to which a source is certainly not behind.
    pub(crate) fn slack_ms(self) -> i64 {
        self.late_after_ms / 4
    }

    /// The same for a source that usually has this lag. A cached state adds an interval to it.
    pub(super) fn tolerated_lag_ms(self, usual_lag_ms: i64) -> i64 {
        self.slack_ms().max(usual_lag_ms + usual_lag_ms / 4 + self.report_interval_ms())
    }

    /// Returns the age at which rules have passed a sample. A backlog is complete once no older one has arrived for as long.
    pub(super) fn settle_ms(self) -> i64 {
        self.late_after_ms / 2
    }

    /// Returns the longest time between two reports that does not show an outage of Pharos.
    pub(super) fn pause_max_ms(self) -> i64 {
        4 * self.report_interval_ms()
    }

    /// Returns the shortest time between the starts of two repairs.
    pub(super) fn repair_pause_ms(self) -> i64 {
        5 * self.late_after_ms
    }

    fn report_interval_ms(self) -> i64 {
        (self.late_after_ms / 10).clamp(1, REPORT_INTERVAL_MS_MAX)
    }
}
