//! Tells from the heartbeats of the nodes which period was observed, and whether reads in it may be missing.

use std::collections::BTreeMap;

use pharos_model::duration::format_ms;
use pharos_model::time::rfc3339;
use pharos_model::{Sample, TimestampMs};

/// The label of a heartbeat series. It is not `node`, which dashboards of Kubernetes list the values of.
pub(super) const NODE_LABEL: &str = "pharos_node";
/// The bits of a heartbeat's value: it is the first or the last of its process, or reads were left out before it.
pub(super) const FIRST: u8 = 1;
pub(super) const LAST: u8 = 2;
pub(super) const LOST: u8 = 4;

/// A current member of the cluster.
pub(super) struct Member {
    pub id: String,
    pub since_ms: TimestampMs,
}

/// The heartbeats of each node, oldest first.
#[derive(Default)]
pub(super) struct Heartbeats(pub BTreeMap<String, Vec<Sample>>);

impl Heartbeats {
    /// Returns the times of the oldest and the newest heartbeat. Retention removes them like any sample, so the period
    /// never includes reads that have expired.
    pub(super) fn period(&self) -> Option<(TimestampMs, TimestampMs)> {
        let times = || self.0.values().flatten().map(|sample| sample.ts);
        times().min().zip(times().max())
    }

    /// Returns whether a node has left out reads.
    pub(super) fn have_loss(&self) -> bool {
        self.0.values().flatten().any(|sample| has(sample, LOST))
    }

    /// Explains it if less than three quarters of the last `since_ms` were observed. `is_recording` is about this node.
    pub(super) fn shortfall(&self, since_ms: i64, is_recording: bool) -> Option<String> {
        let Some((from_ms, to_ms)) = self.period() else {
            let reason = if is_recording {
                "nodes store them at their start, a minute later and then every --query.usage-interval, in tenants \
                 with active series"
            } else {
                "all nodes need --query.record-usage"
            };
            return Some(format!("no reads have been stored in this period: {reason}"));
        };
        (to_ms - from_ms < since_ms / 4 * 3).then(|| {
            let observed = format_ms((to_ms - from_ms) / 1000 * 1000);
            let wanted = format_ms(since_ms);
            format!(
                "only {observed} of the last {wanted} were observed, so a metric that is read less often looks unused"
            )
        })
    }

    /// Returns the reasons why reads in the period may be missing. A silence of more than `silence_max_ms` is a gap.
    pub(super) fn problems(&self, members: &[Member], now_ms: TimestampMs, silence_max_ms: i64) -> Vec<String> {
        let Some((from_ms, _)) = self.period() else { return Vec::new() };
        let mut problems = Vec::new();
        for (node, samples) in &self.0 {
            let pairs = || samples.iter().zip(samples.iter().skip(1));
            if let Some(sample) = samples.iter().rfind(|sample| has(sample, LOST)) {
                let time = rfc3339(sample.ts);
                problems.push(format!(
                    "node {node} could not record all reads before {time}, so only a later period shows unused metrics"
                ));
            }

            let restarted = pairs().rfind(|(last, next)| has(next, FIRST) && !has(last, LAST)).map(|(last, _)| last);
            let removed = samples.last().filter(|last| !has(last, LAST) && members.iter().all(|it| it.id != *node));
            if let Some(last) = removed.or(restarted) {
                problems.push(format!("node {node} ended without storing its reads after {}", rfc3339(last.ts)));
            }

            if let Some((last, next)) = pairs().rfind(|(last, next)| next.ts - last.ts > silence_max_ms) {
                problems.push(format!(
                    "node {node} recorded nothing from {} to {}",
                    rfc3339(last.ts),
                    rfc3339(next.ts)
                ));
            }
        }

        for Member { id, since_ms } in members {
            let samples = self.0.get(id).map(Vec::as_slice).unwrap_or_default();
            let due_ms = from_ms.max(*since_ms);
            let first_ms = samples.first().map(|it| it.ts);
            let last_ms = samples.last().map_or(due_ms, |it| it.ts);
            if let Some(first_ms) = first_ms.filter(|first_ms| first_ms - due_ms > silence_max_ms) {
                problems.push(format!("node {id} recorded nothing before {}", rfc3339(first_ms)));
            }
            if now_ms - last_ms > silence_max_ms {
                problems.push(format!("node {id} has recorded nothing since {}", rfc3339(last_ms)));
            }
        }
        problems
    }
}

fn has(heartbeat: &Sample, bit: u8) -> bool {
    (heartbeat.value as u8) & bit != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problems at time 100, if node `a` is sound and node `b` has these heartbeats.
    fn problems(of_b: &[(i64, u8)], joined_ms: i64) -> String {
        let sample = |&(ts, bits): &(i64, u8)| Sample { ts, value: f64::from(bits) };
        let of_a = [(0, FIRST), (30, 0), (60, 0), (90, 0)];
        let nodes =
            [("a", &of_a[..]), ("b", of_b)].map(|(id, beats)| (id.to_owned(), beats.iter().map(sample).collect()));
        let members = [("a", 0), ("b", joined_ms)].map(|(id, since_ms)| Member { id: id.to_owned(), since_ms });
        Heartbeats(BTreeMap::from(nodes)).problems(&members, 100, 50).join("; ")
    }

    #[test]
    fn a_restart_and_a_new_node_lose_nothing() {
        assert_eq!(problems(&[(0, FIRST), (30, LAST), (60, FIRST)], 0), "");
        assert_eq!(problems(&[(90, FIRST)], 80), "");
    }

    #[test]
    fn each_way_to_miss_reads_is_reported() {
        for (beats, expected) in [
            (&[(0, FIRST), (30, LOST), (60, 0)][..], "node b could not record all reads"),
            (&[(0, FIRST), (30, 0), (60, FIRST)][..], "node b ended without storing its reads"),
            (&[(0, FIRST), (90, 0)][..], "node b recorded nothing from"),
            (&[(90, FIRST)][..], "node b recorded nothing before"),
            (&[][..], "node b has recorded nothing since"),
        ] {
            let found = problems(beats, 0);
            assert!(found.starts_with(expected) && !found.contains(';'), "{found}");
        }
        let of_removed = |bits: u8| {
            let beats = vec![Sample { ts: 0, value: f64::from(bits) }];
            Heartbeats(BTreeMap::from([("c".to_owned(), beats)])).problems(&[], 100, 50).len()
        };
        assert_eq!([FIRST, LAST].map(of_removed), [1, 0]);
    }

    #[test]
    fn a_period_that_is_far_too_short_is_reported() {
        let beats = [0, 45_000].map(|ts| Sample { ts, value: 0.0 });
        let heartbeats = Heartbeats(BTreeMap::from([("a".to_owned(), beats.to_vec())]));
        assert_eq!(heartbeats.shortfall(60_000, true), None);
        assert!(heartbeats.shortfall(120_000, true).unwrap().starts_with("only 45s of the last 2m were observed"));
    }

    #[test]
    fn only_a_node_without_the_flag_asks_for_it() {
        let asks =
            |is_recording: bool| Heartbeats::default().shortfall(1000, is_recording).unwrap().contains("record-usage");
        assert_eq!([false, true].map(asks), [true, false]);
    }
}
