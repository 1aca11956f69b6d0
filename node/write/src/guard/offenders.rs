//! Decides which metrics and tenants grow too fast. It has no clock and does no IO.
//!
//! An offender is chosen by its growth and not by its size, because the largest metric or tenant is often innocent.
//! After each choice the growth of all others is forgotten, so the next offender is one that keeps growing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::time::Duration;

use super::report::{ALL_FROM, Load, METRICS_FROM, METRICS_UNTIL, Offenders, TENANTS_FROM, TENANTS_UNTIL};
use crate::offender::Offender;
use crate::reserve::is_essential;

/// Recorded growth is halved at this interval, so that it reflects about the last hour.
const HALF_LIFE: Duration = Duration::from_secs(30 * 60);
/// A refusal ends after this time, so that a sender that has been fixed is accepted again.
const REFUSAL_MAX: Duration = Duration::from_secs(60 * 60);
/// An offender has grown by at least this percentage of the budget.
const GROWTH_PERCENT_MIN: u64 = 1;
/// The percentage of the budget by which essential metrics may grow while all other new series are refused.
const RESERVE_PERCENT: u64 = 5;
/// Maximum number of metrics, and of tenants, whose growth is recorded. Beyond it, the slower half is forgotten.
const TRACKED_MAX: usize = 4_096;
/// Maximum number of metrics, and of tenants, that are refused by name. Further growth leads to the next scope.
const REFUSED_MAX: usize = 32;

/// A tenant and a metric name.
type MetricKey = (String, String);

#[derive(Debug, Default)]
pub(super) struct OffenderTracker {
    metrics: Ranking<MetricKey>,
    tenants: Ranking<String>,
    labels: HashMap<MetricKey, String>,
    largest: Option<Offender>,
    reserve_used_bytes: u64,
    is_reserve_spent: bool,
    halved_at: Option<Duration>,
}

impl OffenderTracker {
    /// Records the charge for new series. `metric` is empty if the name is not known.
    pub(super) fn add_growth(&mut self, tenant: &str, metric: &str, bytes: u64, load: Load) {
        if is_essential(metric) {
            self.reserve_used_bytes += if load.ratio() >= ALL_FROM { bytes } else { 0 };
            return;
        }
        self.tenants.add(tenant.to_owned(), bytes);
        if !metric.is_empty() {
            self.metrics.add((tenant.to_owned(), metric.to_owned()), bytes);
        }
    }

    /// Takes released series out of the recorded growth, so that a metric is not blamed for series that it has replaced.
    pub(super) fn remove_growth(&mut self, tenant: &str, metric: &str, bytes: u64) {
        if !is_essential(metric) {
            self.tenants.subtract(&tenant.to_owned(), bytes);
            self.metrics.subtract(&(tenant.to_owned(), metric.to_owned()), bytes);
        }
    }

    /// Returns the tenants that have grown enough to become offenders.
    pub(super) fn growing_tenants(&self, load: Load) -> BTreeSet<String> {
        let growing = self.tenants.growth_bytes.iter().filter(|(_, bytes)| **bytes >= growth_bytes_min(load));
        growing.map(|(tenant, _)| tenant.clone()).collect()
    }

    /// Starts and ends refusals. `now` is a monotonic time.
    pub(super) fn decide(&mut self, load: Load, now: Duration) {
        if now.saturating_sub(*self.halved_at.get_or_insert(now)) >= HALF_LIFE {
            self.halved_at = Some(now);
            self.metrics.halve();
            self.tenants.halve();
            self.reserve_used_bytes /= 2;
        }
        self.metrics.decide(load, METRICS_UNTIL, METRICS_FROM, now);
        self.tenants.decide(load, TENANTS_UNTIL, TENANTS_FROM, now);
        self.labels.retain(|key, _| self.metrics.refused.contains_key(key));
        if load.ratio() < ALL_FROM {
            self.reserve_used_bytes = 0;
        }
        self.is_reserve_spent = self.reserve_used_bytes > load.limit_bytes / 100 * RESERVE_PERCENT;
    }

    /// Calls `find` with the tenant and the name of each refused metric whose label is not known yet.
    pub(super) fn find_labels(&mut self, find: impl Fn(&str, &str) -> Option<String>) {
        for key in self.metrics.refused.keys() {
            if !self.labels.contains_key(key)
                && let Some(label) = find(&key.0, &key.1)
            {
                self.labels.insert(key.clone(), label);
            }
        }
    }

    /// Calls `find` if series are refused but no metric is known to be responsible.
    pub(super) fn find_largest(&mut self, load: Load, find: impl FnOnce() -> Option<Offender>) {
        let is_refusing = load.ratio() >= ALL_FROM || !self.tenants.refused.is_empty();
        let is_needed = is_refusing && self.metrics.refused.is_empty();
        self.largest = if is_needed { self.largest.take().or_else(find) } else { None };
    }

    pub(super) fn current(&self) -> Offenders {
        let offender = |key: &MetricKey| Offender {
            tenant: key.0.clone(),
            metric: key.1.clone(),
            label: self.labels.get(key).cloned().unwrap_or_default(),
            ..Offender::default()
        };
        Offenders {
            metrics: self.metrics.refused.keys().map(offender).collect(),
            tenants: self.tenants.refused.keys().cloned().collect(),
            largest: self.largest.clone(),
            is_reserve_spent: self.is_reserve_spent,
            of_limits: Vec::new(),
        }
    }
}

fn growth_bytes_min(load: Load) -> u64 {
    (load.limit_bytes / 100 * GROWTH_PERCENT_MIN).max(1)
}

/// The growth of metrics or of tenants, and the time since which each offender is refused.
#[derive(Debug, Default)]
struct Ranking<K> {
    growth_bytes: HashMap<K, u64>,
    refused: BTreeMap<K, Duration>,
}

impl<K: Hash + Ord> Ranking<K> {
    fn add(&mut self, key: K, bytes: u64) {
        // Writes that were in flight at the time of a refusal must not make the others look slow.
        if !self.refused.contains_key(&key) {
            *self.growth_bytes.entry(key).or_default() += bytes;
        }
        if self.growth_bytes.len() > TRACKED_MAX {
            self.growth_bytes = self.take_fastest().into_iter().take(TRACKED_MAX / 2).collect();
        }
    }

    fn subtract(&mut self, key: &K, bytes: u64) {
        if let Some(growth) = self.growth_bytes.get_mut(key) {
            *growth = growth.saturating_sub(bytes);
        }
    }

    fn halve(&mut self) {
        self.growth_bytes.retain(|_, bytes| {
            *bytes /= 2;
            *bytes > 0
        });
    }

    /// Empties the record of growth and returns it, fastest first.
    fn take_fastest(&mut self) -> Vec<(K, u64)> {
        let mut ranked: Vec<_> = self.growth_bytes.drain().collect();
        ranked.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        ranked
    }

    fn decide(&mut self, load: Load, until: f64, from: f64, now: Duration) {
        self.refused.retain(|_, since| load.ratio() >= until && now.saturating_sub(*since) < REFUSAL_MAX);
        if load.ratio() < from {
            return;
        }
        let most = self.growth_bytes.values().copied().max().unwrap_or(0);
        if most >= growth_bytes_min(load) {
            // Metrics that share a label, such as the sum and the count of a summary, grow equally fast.
            let offenders = self.take_fastest().into_iter().take_while(|(_, bytes)| *bytes >= most / 4 * 3);
            let room = REFUSED_MAX - self.refused.len();
            self.refused.extend(offenders.take(room).map(|(key, _)| (key, now)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tracker for a budget of 100,000 bytes.
    #[derive(Default)]
    struct Bench {
        tracker: OffenderTracker,
        used_bytes: u64,
        now: Duration,
    }

    impl Bench {
        /// Grows metrics, written as `tenant/metric`, by a percentage of the budget. Returns who is refused afterwards.
        fn grow(&mut self, growth: &[(&str, u64)]) -> Vec<String> {
            self.used_bytes += growth.iter().map(|(_, percent)| percent * 1_000).sum::<u64>();
            let load = Load { used_bytes: self.used_bytes, limit_bytes: 100_000 };
            for (name, percent) in growth {
                let (tenant, metric) = name.split_once('/').unwrap();
                self.tracker.add_growth(tenant, metric, percent * 1_000, load);
            }
            self.tracker.decide(load, self.now);
            let Offenders { metrics, tenants, .. } = self.tracker.current();
            metrics.iter().map(|offender| format!("{}/{}", offender.tenant, offender.metric)).chain(tenants).collect()
        }
    }

    #[test]
    fn the_fastest_metric_is_refused_first_then_those_that_keep_growing_then_their_tenant() {
        let mut bench = Bench::default();
        assert_eq!(bench.grow(&[("a/steady", 20), ("b/bucket", 55), ("b/sum", 2), ("b/count", 2)]), [""; 0]);
        assert_eq!(bench.grow(&[("b/bucket", 2)]), ["b/bucket"]);
        assert_eq!(bench.grow(&[]), ["b/bucket"], "earlier growth makes no second offender");
        assert_eq!(bench.grow(&[("b/bucket", 2), ("b/sum", 1), ("b/count", 1)]), ["b/bucket", "b/count", "b/sum"]);
        assert_eq!(bench.grow(&[("b/", 5)]), ["b/bucket", "b/count", "b/sum", "b"]);
    }

    #[test]
    fn a_large_metric_that_grew_hours_ago_is_not_blamed() {
        let mut bench = Bench::default();
        bench.grow(&[("a/large", 70)]);
        for _ in 0..4 {
            bench.now += HALF_LIFE;
            bench.grow(&[]);
        }
        assert_eq!(bench.grow(&[("a/leak", 11)]), ["a/leak"]);
    }

    #[test]
    fn a_metric_is_not_blamed_for_series_that_were_released() {
        let mut bench = Bench::default();
        bench.grow(&[("a/of_pods", 60)]);
        bench.tracker.remove_growth("a", "of_pods", 50_000);
        bench.used_bytes -= 50_000;
        assert_eq!(bench.grow(&[("a/other", 21), ("a/leak", 50)]), ["a/leak"]);
    }

    #[test]
    fn a_refusal_ends_when_memory_is_freed_or_after_an_hour() {
        let mut bench = Bench::default();
        assert_eq!(bench.grow(&[("a/m", 81)]), ["a/m"]);
        bench.used_bytes = 70_000;
        assert_eq!(bench.grow(&[]), ["a/m"]);
        bench.used_bytes = 69_000;
        assert_eq!(bench.grow(&[]), [""; 0]);
        assert_eq!(bench.grow(&[("a/m", 12)]), ["a/m"]);
        bench.now += REFUSAL_MAX;
        assert_eq!(bench.grow(&[]), [""; 0]);
        assert_eq!(bench.grow(&[("a/m", 1)]), ["a/m"]);
    }

    #[test]
    fn essential_metrics_are_never_offenders_but_their_reserve_is_bounded() {
        let mut bench = Bench::default();
        assert_eq!(bench.grow(&[("a/up", 94)]), [""; 0]);
        bench.grow(&[("a/up", 3), ("b/ALERTS", 2)]);
        assert!(!bench.tracker.current().is_reserve_spent);
        bench.grow(&[("a/up", 1)]);
        assert!(bench.tracker.current().is_reserve_spent);
    }

    #[test]
    fn endless_metric_names_do_not_displace_an_offender_or_exhaust_memory() {
        let mut bench = Bench::default();
        bench.grow(&[("a/m", 79)]);
        (0..3 * TRACKED_MAX).for_each(|id| bench.tracker.add_growth("a", &format!("n{id}"), 1, Load::default()));
        assert!(bench.tracker.metrics.growth_bytes.len() <= TRACKED_MAX);
        assert_eq!(bench.grow(&[("a/", 1)]), ["a/m"]);
    }
}
