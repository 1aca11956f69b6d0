//! Counts what the nodes did during a run, from their own metrics. A run that never wrote a checkpoint proves nothing
//! about checkpoints.

use std::collections::{BTreeMap, HashMap};

pub const SAMPLES_SEALED: &str = "samples sealed";
pub const BYTES_COMPACTED: &str = "bytes compacted";
/// It leaves out the samples that are refused because their metric or tenant grows fastest.
pub const SAMPLES_REFUSED: &str = "samples refused for lack of memory";

/// The counters that are tracked, and their names in the report.
const COUNTERS: [(&str, &str); 16] = [
    ("pharos_raft_entries_total", "entries proposed"),
    ("pharos_raft_replayed_entries_total", "entries replayed"),
    ("pharos_raft_checkpoints_total", "checkpoints"),
    ("prometheus_tsdb_wal_segment_current", "log segments"),
    ("prometheus_tsdb_head_truncations_total", "heads cut after a seal"),
    ("pharos_storage_samples_sealed_total", SAMPLES_SEALED),
    ("pharos_storage_compaction_read_bytes_total", BYTES_COMPACTED),
    ("pharos_storage_duplicate_samples_total", "duplicates dropped"),
    ("prometheus_tsdb_head_out_of_order_samples_appended_total", "late samples taken"),
    (r#"pharos_object_store_operations_total{operation="delete",outcome="ok"}"#, "objects deleted"),
    (r#"pharos_object_store_operations_total{operation="delete",outcome="error"}"#, "deletions failed"),
    (r#"pharos_memory_refused_samples_total{scope="all"}"#, SAMPLES_REFUSED),
    ("pharos_clock_corrections_total", "wrong clocks noticed"),
    ("pharos_storage_checkpoints_quarantined_total", "damaged checkpoints passed over"),
    ("pharos_log_quarantined_segments_total", "damaged log segments repaired"),
    ("pharos_raft_damaged_replicas_dropped_total", "damaged replicas made anew"),
];

/// Counter totals over all nodes and restarts. Increments between the last observation of a process and its exit are
/// missing.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    totals: BTreeMap<&'static str, f64>,
    last: HashMap<(String, &'static str), f64>,
}

impl Coverage {
    /// Adds the increments in a node's `/metrics`. A decrease is treated as a counter reset.
    pub fn observe(&mut self, node: &str, exposition: &str) {
        for (counter, name) in COUNTERS {
            let Some(value) = sum_of(exposition, counter) else { continue };
            let last = self.last.insert((node.to_owned(), name), value).unwrap_or(0.0);
            *self.totals.entry(name).or_default() += if value >= last { value - last } else { value };
        }
    }

    pub fn totals(&self) -> &BTreeMap<&'static str, f64> {
        &self.totals
    }
}

/// Returns the sum over all series of a metric.
pub fn sum_of(exposition: &str, metric: &str) -> Option<f64> {
    let values = exposition.lines().filter_map(|line| {
        let rest = line.strip_prefix(metric)?;
        let rest = if rest.starts_with('{') { rest.rsplit_once('}')?.1 } else { rest };
        rest.strip_prefix(' ')?.split(' ').next()?.parse::<f64>().ok()
    });
    values.fold(None, |sum, value| Some(sum.unwrap_or(0.0) + value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_add_up_over_lives_and_nodes() {
        let mut coverage = Coverage::default();
        let metrics = |checkpoints: u32| {
            format!("# TYPE pharos_raft_checkpoints_total counter\npharos_raft_checkpoints_total {checkpoints}\n")
        };
        for (node, checkpoints) in [("n1", 3), ("n1", 5), ("n2", 1), ("n1", 2)] {
            coverage.observe(node, &metrics(checkpoints));
        }
        assert_eq!(coverage.totals().get("checkpoints"), Some(&8.0));
        assert_eq!(coverage.totals().get("samples sealed"), None);
    }

    #[test]
    fn series_of_a_metric_are_added_and_longer_names_are_others() {
        let text = "m{a=\"} 1\"} 2\nm{a=\"b\"} 3\nm_total 9\nm 1 1700000000\n";
        assert_eq!(sum_of(text, "m"), Some(6.0));
        assert_eq!(sum_of(text, "n"), None);
    }
}
