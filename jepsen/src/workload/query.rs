//! PromQL queries that read a workload back exactly, as raw samples without interpolation.

use super::Family;

/// Returns a query for a writer's samples in the `range_ms` before the evaluation time.
pub fn read_query(family: Family, writer: u32, range_ms: i64) -> String {
    format!("{}{{writer=\"{writer}\"}}[{range_ms}ms]", family.metric())
}

/// Returns a query that counts the W-set samples in the last `range_ms`.
pub fn count_query(range_ms: i64) -> String {
    format!("sum(count_over_time({}[{range_ms}ms]))", Family::Set.metric())
}
