//! The faults and the remaining room of a node. It detects most of them in itself and reports them to the others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The faults of a node that is running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHealth {
    /// Whether the node is not ready yet, because it catches up or loads its rules after its start.
    #[serde(default)]
    pub starting: bool,
    /// Whether the node has been told to shut down. It may still serve requests for a while.
    #[serde(default)]
    pub stopping: bool,
    /// Why the WAL cannot be written or has no room for another segment. Such a node does not lead if another can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_error: Option<String>,
    /// Whether writes to the WAL have been slow for seconds. Such a node does not lead if others are much faster.
    #[serde(default)]
    pub disk_slow: bool,
    /// The latency of the slowest recent write to the WAL, including its wait in the queue.
    #[serde(default)]
    pub disk_latency_ms: u64,
    /// Whether other nodes report that their links to this one are slow or lossy. Such a node does not lead.
    #[serde(default)]
    pub network_slow: bool,
    /// The groups in which the node's replica has applied other entries than another one. Only the other nodes can tell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<String>,
    /// Whether the node refuses some new series, because the heads are near their memory budget.
    #[serde(default)]
    pub refuses_new_series: bool,
    /// Whether the node holds back queries, because its process is near the memory limit.
    #[serde(default)]
    pub sheds_queries: bool,
    /// Why the node's last check of the object store failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_store_error: Option<String>,
    /// Why the node could not connect to the others if it restarted with its current certificate files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_error: Option<String>,
    /// What the parts of the application report, by their [`ProblemSource`] and each as the predicate of a sentence. The
    /// keys are strings, so that a node can show the problems of a newer release.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub problems: BTreeMap<String, Vec<String>>,
    /// The problems of [`ProblemSource::StalledWork`], which release 0.2.0 reports and expects here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalled_work: Vec<String>,
    /// Whether the node ships the WAL of the partitions that it leads. Missing on a node that never leads one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ships_wal: Option<bool>,
    /// Whether the node runs with `--alerts.dry-run`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub alerts_dry_run: bool,
    /// The node's `--cluster.repair-after`, which is 0 if it turns repairs off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair_after_ms: Option<u64>,
    /// The memory that further replicas may take before the node is near its budget for heads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head_room_bytes: Option<u64>,
    /// The free space on the node's disk. A file system that does not report it counts as unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_free_bytes: Option<u64>,
    /// Why the next era is not active yet. Only the leader of the metadata group knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub era_obstacle: Option<String>,
}

/// A part of the application that reports its problems in words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemSource {
    /// The certificate for other nodes, or its authority, is overdue for renewal.
    ClusterCertificates,
    /// The import of the data that a Prometheus has left in the storage path.
    OldHistory,
    /// Requests that are shed.
    Overload,
    /// Scrapes that fail because of the node itself.
    Scrapes,
    /// The ways in which the node is too small for its senders.
    Senders,
    /// Background work on stored data that cannot proceed.
    StalledWork,
    /// The certificate of the HTTP server is overdue for renewal.
    WebCertificate,
}

impl NodeHealth {
    /// Replaces the problems of one source.
    pub(crate) fn set_problems(&mut self, source: ProblemSource, problems: Vec<String>) {
        let key = match source {
            ProblemSource::ClusterCertificates => "cluster_certificates",
            ProblemSource::OldHistory => "old_history",
            ProblemSource::Overload => "overload",
            ProblemSource::Scrapes => "scrapes",
            ProblemSource::Senders => "senders",
            ProblemSource::WebCertificate => "web_certificate",
            ProblemSource::StalledWork => {
                self.stalled_work = problems;
                return;
            }
        };
        if problems.is_empty() {
            self.problems.remove(key);
        } else {
            self.problems.insert(key.to_owned(), problems);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_source_replaces_its_own_problems_and_stalled_work_keeps_its_released_field() {
        let mut health = NodeHealth::default();
        health.set_problems(ProblemSource::Scrapes, vec!["fails".into()]);
        health.set_problems(ProblemSource::Senders, vec!["is small".into()]);
        health.set_problems(ProblemSource::StalledWork, vec!["cannot seal".into()]);
        health.set_problems(ProblemSource::Senders, Vec::new());

        let json = serde_json::to_value(health).unwrap();
        assert_eq!(json["problems"], json!({"scrapes": ["fails"]}));
        assert_eq!(json["stalled_work"], json!(["cannot seal"]));
    }
}
