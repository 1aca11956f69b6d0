//! Estimates how much of a node's CPU time its queries and its pushes have used.
//!
//! Both share threads with other work, such as Raft and compaction, so no clock measures them exactly. Each estimate is
//! the lower of two bounds: the time of the threads that can do such work, and what the activity of the requests explains.

use std::time::Duration;

/// A query also costs CPU time without its permit, for example to encode its response.
const QUERY_COST_FACTOR: f64 = 2.0;
/// A push also costs CPU time outside the receiver: in HTTP, in Raft and in the head.
const PUSH_COST_FACTOR: f64 = 4.0;

/// For how long each kind of thread has run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunningTimes {
    pub urgent: Duration,
    pub queries: Duration,
    pub shared: Duration,
}

/// What the requests have done during some time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    pub elapsed: Duration,
    /// See [`Throttle::take_busy`](crate::Throttle::take_busy).
    pub queries_running: Duration,
    /// See [`WorkTimer`](crate::WorkTimer).
    pub pushes_computing: Duration,
}

/// CPU time in seconds. Time that either kind of request may have used counts for both.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CpuUse {
    pub total: f64,
    pub queries: f64,
    pub pushes: f64,
}

impl CpuUse {
    pub fn estimate(threads: RunningTimes, activity: Activity) -> Self {
        let total = threads.urgent + threads.queries + threads.shared;
        if total.is_zero() || activity.elapsed.is_zero() {
            return Self::default();
        }

        // A running query may use all cores.
        let query_part = activity.queries_running.div_duration_f64(activity.elapsed);
        // Under a quota of less than a core, the activity includes the pauses of the process.
        let push_part = activity.pushes_computing.div_duration_f64(activity.elapsed.max(total));

        let total = total.as_secs_f64();
        Self {
            total,
            queries: (threads.queries + threads.shared).as_secs_f64().min(QUERY_COST_FACTOR * query_part * total),
            pushes: threads.shared.as_secs_f64().min(PUSH_COST_FACTOR * push_part * total),
        }
    }

    /// Adds `newer` to the part of this use that is `kept`.
    pub(crate) fn fade_into(self, kept: f64, newer: Self) -> Self {
        Self {
            total: kept * self.total + newer.total,
            queries: kept * self.queries + newer.queries,
            pushes: kept * self.pushes + newer.pushes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the percentages of queries and of pushes, given the milliseconds of one second.
    fn percentages(threads_ms: [u64; 3], activity_ms: [u64; 2]) -> [f64; 2] {
        let [urgent, queries, shared] = threads_ms.map(Duration::from_millis);
        let [queries_running, pushes_computing] = activity_ms.map(Duration::from_millis);
        let activity = Activity { elapsed: Duration::from_secs(1), queries_running, pushes_computing };
        let used = CpuUse::estimate(RunningTimes { urgent, queries, shared }, activity);
        [used.queries, used.pushes].map(|seconds| (100.0 * seconds / used.total).round())
    }

    #[test]
    fn requests_are_charged_only_what_both_their_threads_and_their_activity_allow() {
        assert_eq!(percentages([1800, 40, 160], [1000, 150]), [10.0, 8.0], "requests wait beside rules");
        assert_eq!(percentages([1400, 20, 580], [20, 20]), [4.0, 4.0], "a compaction runs");
        assert_eq!(percentages([500, 1400, 100], [1000, 100]), [75.0, 5.0], "a flood of queries");
        assert_eq!(percentages([500, 0, 1500], [0, 600]), [0.0, 75.0], "a flood of pushes");
        assert_eq!(percentages([25, 0, 75], [0, 300]), [0.0, 75.0], "a flood of pushes under a quota");
    }
}
