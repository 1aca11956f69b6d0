//! The HA settings of a tenant, from `limits.yml`.

use pharos_model::labels::METRIC_NAME;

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
