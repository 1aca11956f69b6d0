//! Compares the reports of two versions of a rule file. Annotations and values are not compared.

use std::collections::{BTreeMap, BTreeSet};

use super::report::{Firing, Report, duration, left_out, section};

/// The sum over all rules with one name, or the notifications of one receiver.
#[derive(Debug, Default)]
struct Total {
    count: usize,
    seconds: f64,
    digest: u64,
}

impl Total {
    fn add(&mut self, count: usize, seconds: f64, digest: &str) {
        self.count += count;
        self.seconds += seconds;
        self.digest = self.digest.wrapping_add(u64::from_str_radix(digest, 16).unwrap_or_default());
    }
}

/// Returns the tables of what has changed, or `None` if nothing has.
pub(super) fn difference(old: &Report, new: &Report, rows: usize) -> Option<String> {
    let [mut rules, mut receivers]: [BTreeMap<String, [Total; 2]>; 2] = Default::default();
    for (side, report) in [old, new].into_iter().enumerate() {
        for rule in &report.rules {
            rules.entry(rule.name.clone()).or_default()[side].add(rule.firings, rule.firing_seconds, &rule.digest);
        }
        for receiver in &report.receivers {
            receivers.entry(receiver.name.clone()).or_default()[side].add(
                receiver.notifications,
                0.0,
                &receiver.digest,
            );
        }
    }

    for totals in [&mut rules, &mut receivers] {
        totals.retain(|_, [old, new]| old.digest != new.digest);
    }
    if rules.is_empty() && receivers.is_empty() {
        return None;
    }

    let counts = |[old, new]: &[Total; 2]| format!("{} -> {}", old.count, new.count);
    let times = |[old, new]: &[Total; 2]| format!("{} -> {}", duration(old.seconds), duration(new.seconds));
    let until = listed_until(old).min(listed_until(new));
    let alerts = changed_alerts(old, new, until);

    let sections = [
        section(
            ["RULE", "FIRINGS", "FIRING TIME"],
            rules.iter().map(|(name, it)| [name.clone(), counts(it), times(it)]),
        ),
        section(["RECEIVER", "NOTIFICATIONS"], receivers.iter().map(|(name, it)| [name.clone(), counts(it)])),
        section(["", "FIRED", "DURATION", "ALERT"], alerts.iter().take(rows).cloned()),
        left_out(alerts.len(), rows),
        until.is_finite().then(|| "There are too many alerts to list those of the whole range.".to_owned()),
    ];
    Some(sections.into_iter().flatten().collect::<Vec<_>>().join("\n\n"))
}

/// Returns the time before which a report lists all alerts.
fn listed_until(report: &Report) -> f64 {
    if report.alerts.len() == report.firings() {
        f64::INFINITY
    } else {
        report.alerts.last().map_or(0.0, |it| it.fired_at)
    }
}

fn changed_alerts(old: &Report, new: &Report, until: f64) -> Vec<[String; 4]> {
    let [old, new]: [BTreeSet<[String; 3]>; 2] =
        [old, new].map(|report| report.alerts.iter().filter(|it| it.fired_at < until).map(Firing::row).collect());
    let signed = |row: &[String; 3]| {
        let [fired, lasted, alert] = row.clone();
        [if old.contains(row) { "-" } else { "+" }.to_owned(), fired, lasted, alert]
    };
    old.symmetric_difference(&new).map(signed).collect()
}
