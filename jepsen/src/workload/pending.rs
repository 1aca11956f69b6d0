//! The A-pending workload: alerts that stay pending for the whole run, and a client that polls their start times.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use futures::future::join_all;

use super::pace::Pace;
use super::{Family, Shared};
use crate::history::{Action, EventDetails, Kind};

/// Groups belong to partitions, so several are needed for every node to evaluate one.
const GROUPS: usize = 6;
const POLLS_PER_SECOND: f64 = 1.0;

/// Returns a rule file in which each group has an alert for every W-append series.
pub fn pending_rules() -> String {
    let mut rules = String::from("groups:\n");
    for at in 0..GROUPS {
        let rule = format!("{{alert: Pending{at}, expr: {}, for: 1d}}", Family::Append.metric());
        writeln!(rules, "- {{name: pending-{at}, interval: 1s, rules: [{rule}]}}").expect("a string takes any text");
    }
    rules
}

/// Polls the nodes until the run stops, and records each start time when it is first seen.
pub async fn watch_pending_until_stopped(shared: Shared) {
    let mut pace = Pace::new(POLLS_PER_SECOND, shared.stop.clone());
    let process = shared.processes.next();
    let mut known = BTreeSet::new();
    while pace.turn().await {
        let endpoints = shared.endpoints.borrow().clone();
        let requests = endpoints.iter().map(|endpoint| shared.client.data(&endpoint.api, "/api/v1/alerts"));
        for (endpoint, data) in endpoints.iter().zip(join_all(requests).await) {
            let alerts = data.iter().filter_map(|data| data["alerts"].as_array()).flatten();
            for alert in alerts {
                let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
                let name = format!("{} of {}", text(&alert["labels"]["alertname"]), text(&alert["labels"]["series"]));
                let since = text(&alert["activeAt"]);
                if name.starts_with("Pending") && known.insert((name.clone(), since.clone())) {
                    let action = Action::Pending { alert: name, since };
                    shared.recorder.record(process, Kind::Ok, action, EventDetails::node(&endpoint.node));
                }
            }
        }
    }
}
