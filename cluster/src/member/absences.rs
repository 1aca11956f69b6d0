//! Finds out for how long no member has heard from a node. Each member reports its own view, so the time neither starts
//! again when the controller moves or restarts, nor runs for a node that only some members cannot reach.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

/// A shorter silence is not reported. The controller calls every member once a second.
const SILENCE_MIN: Duration = Duration::from_secs(3);

/// The milliseconds for which one member has not heard from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Silence {
    SinceMessage(u64),
    /// There has been no message since the member started.
    SinceStart(u64),
}

pub(super) type Silences = BTreeMap<NodeId, Silence>;

impl Silence {
    /// Returns `None` for a node that was heard from recently.
    pub(super) fn new(since_message: Option<Duration>, uptime: Duration) -> Option<Self> {
        match since_message {
            Some(silence) => (silence >= SILENCE_MIN).then_some(Self::SinceMessage(silence.as_millis() as u64)),
            None => Some(Self::SinceStart(uptime.as_millis() as u64)),
        }
    }
}

/// Returns for how long a node has been absent according to the reports, or `None` if any member hears from it.
pub(super) fn absence(node: NodeId, reports: &[&Silences]) -> Option<Duration> {
    let mut since_message = Vec::new();
    let mut since_start = Vec::new();
    for silences in reports {
        match silences.get(&node)? {
            Silence::SinceMessage(ms) => since_message.push(*ms),
            Silence::SinceStart(ms) => since_start.push(*ms),
        }
    }
    since_message.into_iter().min().or(since_start.into_iter().max()).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes each member's seconds since the last message and since its start.
    fn absent_seconds(members: &[(Option<u64>, u64)]) -> Option<u64> {
        let report = |(silence, uptime): &(Option<u64>, u64)| {
            let silence = Silence::new(silence.map(Duration::from_secs), Duration::from_secs(*uptime));
            Silences::from_iter(silence.map(|silence| (NodeId(1), silence)))
        };
        let reports: Vec<Silences> = members.iter().map(report).collect();
        absence(NodeId(1), &Vec::from_iter(&reports)).map(|absence| absence.as_secs())
    }

    #[test]
    fn the_latest_message_to_any_member_counts() {
        assert_eq!(absent_seconds(&[(None, 5), (Some(1700), 9000), (Some(1600), 9000)]), Some(1600));
        assert_eq!(absent_seconds(&[(Some(1700), 9000), (Some(0), 9000)]), None);
        assert_eq!(absent_seconds(&[(None, 9000), (Some(10), 20)]), Some(10));
    }

    #[test]
    fn the_longest_uptime_counts_once_all_members_have_restarted() {
        assert_eq!(absent_seconds(&[(None, 5), (None, 600)]), Some(600));
    }

    #[test]
    fn silences_have_the_documented_form() {
        let silences: Silences = serde_json::from_str(r#"{"7":{"since_message":4000},"8":{"since_start":9}}"#).unwrap();
        assert_eq!(silences, [(NodeId(7), Silence::SinceMessage(4000)), (NodeId(8), Silence::SinceStart(9))].into());
    }
}
