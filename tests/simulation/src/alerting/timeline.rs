//! Shows a run as a list of events in the order of their times.

use std::collections::BTreeSet;

use super::check::{Finding, Oracle};
use super::plan::{Fault, Symptom};

/// A longer time without a heartbeat or a stored sample is shown.
const PAUSE_SECONDS: u64 = 30;

pub(super) fn timeline(Oracle { plan, cluster, reference }: &Oracle<'_>, findings: &BTreeSet<Finding>) -> String {
    let mut events: Vec<(u64, &str, String)> = Vec::new();
    for Symptom { rule, instance, from, until } in plan.symptoms.iter().filter(|it| plan.rules.contains(&it.rule)) {
        events.push((*from, "symptom", format!("{rule:?}{{{instance}}} begins")));
        events.push((*until, "symptom", format!("{rule:?}{{{instance}}} ends")));
    }
    for Fault { kind, from, until } in &plan.faults {
        events.push((*from, "fault", format!("{kind:?} begins")));
        events.push((*until, "fault", format!("{kind:?} ends")));
    }

    let verb = |is_firing| if is_firing { "pages" } else { "resolves" };
    for it in &reference.notifications {
        events.push((it.second, "reference", format!("{} {}", verb(it.is_firing), it.alert)));
    }
    for it in &cluster.notifications {
        events.push((it.second, "cluster", format!("{} {} from node {}", verb(it.is_firing), it.alert, it.machine)));
    }

    let heartbeats = Vec::from_iter(cluster.heartbeats.iter().map(|heartbeat| heartbeat.second));
    for (what, seconds) in [("heartbeat", &heartbeats), ("stored push", &cluster.stored)] {
        for (from, until) in seconds.iter().zip(seconds.iter().skip(1).chain([&plan.seconds])) {
            let is_pause = until - from > PAUSE_SECONDS;
            events.extend(is_pause.then(|| (*from, "cluster", format!("last {what} until {until}"))));
        }
    }
    events.extend(findings.iter().map(|finding| (finding.second, "VIOLATION", finding.text.clone())));

    events.retain(|(second, ..)| *second < plan.seconds);
    events.sort_by_key(|(second, ..)| *second);
    Vec::from_iter(events.iter().map(|(second, source, text)| format!("{second:5} s  {source:9}  {text}"))).join("\n")
}
