//! The state that each node publishes about itself, as chitchat keys with JSON values. The keys and fields are listed
//! in `docs/format/gossip.md`.
//!
//! This state is informational: no decision depends on it.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The key prefix is the format version. A new version adds new keys alongside these.
const NODE_KEY: &str = "1/node";
const LOAD_KEY: &str = "1/load";
const CONFIG_KEY: &str = "1/config";
/// Maximum size of a value. Longer values are ignored.
const VALUE_BYTES_MAX: usize = 2048;
/// Rates are averaged over this time, because scrapes and remote write deliver samples in bursts.
const RATE_WINDOW: Duration = Duration::from_secs(60);

/// The state that a node publishes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GossipState {
    pub info: Option<NodeInfo>,
    pub load: Option<Load>,
    /// Identifies the configuration that the node is using. The application defines the format.
    pub config: Option<String>,
}

/// A node's identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeInfo {
    /// The node's advertised address.
    pub address: String,
    pub zone: String,
    /// Version of the binary.
    pub version: String,
    /// Random id that the process chose at startup, as 16 hexadecimal digits.
    pub process: String,
}

/// A node's current load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// CPU seconds per second.
    pub cpu: f64,
    /// Samples per second appended to the node's heads, including those of partitions in which it is a follower.
    pub samples: f64,
    /// Number of series in the node's heads.
    pub series: u64,
    /// Number of partitions that the node leads.
    pub leads: u64,
    /// Free space on the disk that holds the storage path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub free_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Memory>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// The resident memory of the process, without mapped files.
    pub resident_bytes: u64,
    /// The memory that the node divides among its uses.
    pub limit_bytes: u64,
}

/// The raw counters from which a node's load is computed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LoadCounters {
    pub cpu_seconds: f64,
    pub samples: u64,
    pub series: u64,
    pub free_bytes: Option<u64>,
    pub memory: Option<Memory>,
}

/// The readings of the counters that cover the last [`RATE_WINDOW`], oldest first.
#[derive(Debug, Default)]
pub(super) struct LoadWindow(VecDeque<(LoadCounters, Duration)>);

impl LoadWindow {
    /// Adds a reading, and returns the average load of the window.
    pub(super) fn record(&mut self, counters: LoadCounters, now: Duration, leads: u64) -> Load {
        while self.0.get(1).is_some_and(|(_, at)| *at + RATE_WINDOW <= now) {
            self.0.pop_front();
        }
        let oldest = self.0.front().copied();
        self.0.push_back((counters, now));
        Load::between(oldest, (counters, now), leads)
    }
}

impl Load {
    /// Computes the load from two readings of the counters. Without an earlier reading, the rates are zero.
    fn between(before: Option<(LoadCounters, Duration)>, now: (LoadCounters, Duration), leads: u64) -> Self {
        let LoadCounters { series, free_bytes, memory, .. } = now.0;
        let Some((counters, at)) = before.filter(|(_, at)| *at < now.1) else {
            return Self { series, leads, free_bytes, memory, ..Self::default() };
        };
        let seconds = (now.1 - at).as_secs_f64();
        let cpu = (now.0.cpu_seconds - counters.cpu_seconds).max(0.0) / seconds;
        let samples = now.0.samples.saturating_sub(counters.samples) as f64 / seconds;
        // Rounded, because insignificant digits would enlarge every datagram.
        Self { cpu: (cpu * 1000.0).round() / 1000.0, samples: samples.round(), series, leads, free_bytes, memory }
    }
}

impl GossipState {
    /// Encodes the state as chitchat keys and values.
    pub(super) fn keys(&self) -> Vec<(&'static str, String)> {
        let info = self.info.as_ref().map(|info| (NODE_KEY, json(info)));
        let load = self.load.as_ref().map(|load| (LOAD_KEY, json(load)));
        let config = self.config.as_ref().map(|config| (CONFIG_KEY, config.clone()));
        info.into_iter().chain(load).chain(config).collect()
    }

    /// Decodes the state. Values that cannot be parsed are skipped, because another version may encode them
    /// differently.
    pub(super) fn read<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let value = |key| value(key).filter(|value| value.len() <= VALUE_BYTES_MAX);
        Self {
            info: value(NODE_KEY).and_then(|value| serde_json::from_str(value).ok()),
            load: value(LOAD_KEY).and_then(|value| serde_json::from_str(value).ok()),
            config: value(CONFIG_KEY).map(str::to_owned),
        }
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts and numbers always have a JSON form")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_state_round_trips_and_unreadable_values_are_skipped() {
        let memory = Memory { resident_bytes: 5, limit_bytes: 6 };
        let published = GossipState {
            info: Some(NodeInfo { address: "a:1".into(), version: "0.1.0".into(), ..NodeInfo::default() }),
            load: Some(Load {
                cpu: 0.25,
                samples: 1e6,
                series: 7,
                leads: 8,
                free_bytes: Some(9),
                memory: Some(memory),
            }),
            config: Some("f00d".into()),
        };
        let mut keys: BTreeMap<&str, String> = published.keys().into_iter().collect();
        assert_eq!(GossipState::read(|key| keys.get(key).map(String::as_str)), published);
        keys.insert(LOAD_KEY, r#"{"cpu":1,"new":[2]}"#.to_owned());
        keys.insert(NODE_KEY, "7".to_owned());
        keys.insert(CONFIG_KEY, "x".repeat(VALUE_BYTES_MAX + 1));
        let read = GossipState::read(|key| keys.get(key).map(String::as_str));
        assert_eq!(read, GossipState { load: Some(Load { cpu: 1.0, ..Load::default() }), ..GossipState::default() });
    }

    #[test]
    fn regular_bursts_give_a_steady_rate() {
        let mut window = LoadWindow::default();
        for second in (0..300).step_by(5) {
            let counters = LoadCounters { samples: second / 15 * 1500, ..LoadCounters::default() };
            let load = window.record(counters, Duration::from_secs(second), 0);
            assert!(second < 60 || load.samples == 100.0, "{load:?} at {second} s");
        }
        assert_eq!(window.0.len(), 13);
    }

    #[test]
    fn the_load_is_the_rate_between_two_readings() {
        let counters =
            |cpu_seconds, samples, series| LoadCounters { cpu_seconds, samples, series, ..LoadCounters::default() };
        let at = Duration::from_secs;
        let now = (counters(3.5, 1500, 9), at(10));
        let load = Load::between(Some((counters(1.0, 500, 4), at(5))), now, 2);
        assert_eq!(load, Load { cpu: 0.5, samples: 200.0, series: 9, leads: 2, ..Load::default() });
        let first = Load { series: 9, leads: 2, ..Load::default() };
        assert_eq!(Load::between(None, now, 2), first);
        assert_eq!(Load::between(Some(now), now, 2), first);
        let after_reset = Load::between(Some((counters(9.0, 9000, 4), at(5))), now, 2);
        assert_eq!(after_reset, first);
    }
}
