//! The timeline of a time range, and the rankings of its noisiest and its flapping alerts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{LabelSet, TimeRange};

use super::History;
use super::events::{Notification, SilenceVersion};
use super::periods::Period;

/// An alert flaps if it fires again within this time after it was resolved.
const FLAP_MS: i64 = 30 * 60_000;

/// What happened to one alert in a time range.
#[derive(Debug, Default)]
pub struct Timeline<'a> {
    pub periods: Vec<Period>,
    pub notifications: Vec<&'a Notification>,
}

/// The totals of all alerts with one name. The order of the fields is that of the ranking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Noise {
    /// Delivered notifications. One that lists several of the alerts counts once.
    pub notifications: usize,
    pub firings: usize,
    pub firing_ms: i64,
}

impl History {
    /// Returns the alerts that were active or notified in `range`, the most recently changed first. `read` is the range
    /// of the samples that were added.
    pub fn timelines(&self, range: TimeRange, read: TimeRange) -> Vec<(&LabelSet, Timeline<'_>)> {
        let mut timelines: BTreeMap<&LabelSet, Timeline<'_>> = BTreeMap::new();
        for (alert, mut periods) in self.alerts(read.end_ms) {
            periods.retain(|period| !period.within(range).is_empty());
            if !periods.is_empty() {
                timelines.entry(alert).or_default().periods = periods;
            }
        }

        let mut notifications: Vec<_> = self.notifications.iter().filter(|it| range.contains(it.ts)).collect();
        notifications.sort_by_key(|notification| notification.ts);
        for notification in notifications {
            timelines.entry(&notification.alert).or_default().notifications.push(notification);
        }

        let mut timelines = Vec::from_iter(timelines);
        timelines.sort_by_key(|(_, timeline)| {
            let changed = timeline.periods.last().map(|period| period.end_ms.unwrap_or(period.start_ms));
            Reverse(changed.or(timeline.notifications.last().map(|notification| notification.ts)))
        });
        timelines
    }

    /// Ties notifications of format 1, which have only the labels that were sent, to the alerts of rules.
    pub fn remove_external_labels(&mut self, external: &LabelSet) {
        let with_external = |alert: &LabelSet| {
            let mut labels = external.to_builder();
            for label in alert.iter() {
                labels.set(label.name, label.value);
            }
            labels.build()
        };
        let of_rules: BTreeMap<_, _> = self.periods.keys().map(|alert| (with_external(alert), alert)).collect();
        for notification in self.notifications.iter_mut().filter(|it| !self.periods.contains_key(&it.alert)) {
            if let Some(alert) = of_rules.get(&notification.alert) {
                notification.alert = LabelSet::clone(alert);
            }
        }
    }

    /// Returns the final version of each silence that was active in `range`, the latest first.
    pub fn silences_in(&self, range: TimeRange) -> Vec<&SilenceVersion> {
        let mut silences = Vec::from_iter(&self.silences);
        silences.sort_by_key(|&silence| (&silence.id, Reverse(silence.ts)));
        silences.dedup_by(|older, newer| older.id == newer.id);
        silences.retain(|it| it.starts_at < it.ends_at && it.starts_at <= range.end_ms && it.ends_at >= range.start_ms);
        silences.sort_by_key(|silence| Reverse(silence.starts_at));
        silences
    }
}

impl Timeline<'_> {
    pub fn firings(&self) -> impl Iterator<Item = &Period> {
        self.periods.iter().filter(|period| period.is_firing)
    }

    pub fn flaps(&self) -> usize {
        let pairs = self.firings().zip(self.firings().skip(1));
        pairs.filter(|(one, next)| one.end_ms.is_some_and(|end_ms| next.start_ms - end_ms <= FLAP_MS)).count()
    }
}

/// Returns the names of the alerts that fired or were notified, the noisiest first.
pub fn noisiest<'a>(timelines: &[(&'a LabelSet, Timeline<'_>)], range: TimeRange) -> Vec<(&'a str, Noise)> {
    let mut by_name = BTreeMap::<&str, Noise>::new();
    let mut counted = BTreeSet::new();
    for (alert, timeline) in timelines {
        let name = alert.get_or_empty("alertname");
        let noise = by_name.entry(name).or_default();
        for firing in timeline.firings().map(|period| period.within(range)) {
            noise.firings += 1;
            noise.firing_ms += firing.end_ms - firing.start_ms;
        }
        let delivered = timeline.notifications.iter().filter(|it| it.is_delivered);
        let attempts = delivered.map(|it| (name, it.ts, &it.receiver, &it.integration, &it.group_key));
        noise.notifications += attempts.filter(|attempt| counted.insert(*attempt)).count();
    }
    let mut ranking: Vec<_> = by_name.into_iter().filter(|(_, noise)| *noise != Noise::default()).collect();
    ranking.sort_by_key(|(_, noise)| Reverse(*noise));
    ranking
}
