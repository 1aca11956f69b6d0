//! Measures this node's load for gossip.

use std::path::PathBuf;
use std::sync::Arc;

use pharos_gossip::{LoadCounters, Memory, ReadLoad};
use pharos_replica::disk_space::DiskSpace;
use pharos_storage::partition;

use crate::memory_budget::resident;

/// The unit in which Linux reports CPU time, regardless of the kernel's own tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns a function that reads the resource usage of the process and the ingestion counters of its heads.
pub(crate) fn read_load(heads: partition::Metrics, storage_path: PathBuf, memory_limit_bytes: usize) -> ReadLoad {
    Arc::new(move || LoadCounters {
        cpu_seconds: process_cpu_seconds(),
        samples: heads.samples_appended(),
        series: heads.series(),
        free_bytes: DiskSpace::of(&storage_path).map(|disk| disk.free_bytes),
        memory: Some(Memory { resident_bytes: resident::bytes(&[]) as u64, limit_bytes: memory_limit_bytes as u64 }),
    })
}

/// Returns the CPU time that this process has used, or 0 if the system does not tell.
pub fn process_cpu_seconds() -> f64 {
    std::fs::read_to_string("/proc/self/stat").ok().and_then(|stat| cpu_seconds(&stat)).unwrap_or(0.0)
}

/// Returns the user and system CPU time of all threads. Fields are counted from the end of the program name, which may
/// contain spaces.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(11);
    let ticks = times.next()?.parse::<u64>().ok()? + times.next()?.parse::<u64>().ok()?;
    Some(ticks as f64 / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_process_is_read_whatever_its_name() {
        let stat = "4242 (a ) name) S 1 4242 4242 0 -1 4194560 1234 0 5 0 150 50 0 0 20 0 9 0 12345 1000 200";
        assert_eq!(cpu_seconds(stat), Some(2.0));
        assert_eq!(cpu_seconds(""), None);
        assert_eq!(cpu_seconds("1 (x) S 1"), None);
        let own = std::fs::read_to_string("/proc/self/stat").unwrap();
        assert!(cpu_seconds(&own).is_some(), "{own}");
    }
}
