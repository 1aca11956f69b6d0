//! Judges the numbers of series, and sums up the faults of many metrics in a few lines.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::METRIC_NAME;
use pharos_model::{BlockSpan, LabelSet};

use super::metric_of;
use crate::compare::report::{Findings, some_of};
use crate::compare::shape::ALERT_METRICS;
use crate::spans::Spans;
use crate::table::time;

/// Pharos may have this many times as many series, for example because it has a new target.
const SURPLUS_FACTOR: f64 = 1.25;
/// If Pharos lacks a metric in this many of the old system's windows in a row, chance does not explain it.
const ABSENCES_MAX: usize = 8;
/// The number of different periods that are described.
const LINES_MAX: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Missing,
    Surplus,
}

/// The numbers of series of one metric and job in one window.
#[derive(Clone, Debug)]
pub(super) struct Count {
    pub series: LabelSet,
    pub window: BlockSpan,
    pub old: f64,
    pub new: f64,
}

impl Count {
    pub(super) fn fault(&self) -> Option<Fault> {
        if self.new < self.old {
            Some(Fault::Missing)
        } else {
            (self.new > self.old * SURPLUS_FACTOR).then_some(Fault::Surplus)
        }
    }

    /// Returns whether the fault remains if the side with more series has only this many.
    pub(super) fn is_confirmed_by(&self, lasting: f64) -> bool {
        if self.new < self.old { self.new < lasting } else { lasting > self.old * SURPLUS_FACTOR }
    }

    fn describe(&self) -> String {
        let Self { series, window, old, new } = self;
        let selector = format!("{}{}", metric_of(series), series.without(METRIC_NAME));
        format!("at {}, {selector} has {new} series in Pharos and {old} in the old system", time(window.end_ms))
    }
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    metrics: BTreeSet<String>,
    /// The first count and all windows of each confirmed fault.
    faults: BTreeMap<(Fault, LabelSet), (Count, Spans)>,
    /// The unconfirmed counts since Pharos last had a series of a metric and job.
    absences: BTreeMap<LabelSet, Vec<Count>>,
    /// The metrics of which Pharos lacks only brief series.
    doubtful: BTreeSet<String>,
    /// The metrics of which Pharos has a few more series.
    larger: BTreeSet<String>,
}

impl Tally {
    pub(super) fn has(&self, fault: Fault, series: &LabelSet) -> bool {
        self.faults.contains_key(&(fault, series.clone()))
    }

    /// The counts of one metric must arrive in the order of time.
    pub(super) fn add(&mut self, count: &Count, is_confirmed: bool) {
        let name = metric_of(&count.series);
        if !self.metrics.contains(name) {
            self.metrics.insert(name.to_owned());
        }
        if count.new > 0.0 {
            self.absences.remove(&count.series);
        }

        match count.fault() {
            Some(fault) if is_confirmed => self.add_fault(fault, count),
            Some(Fault::Missing) => {
                self.doubtful.insert(name.to_owned());
                if count.new == 0.0 && !ALERT_METRICS.contains(&name) {
                    self.add_absence(count);
                }
            }
            _ if count.new > count.old => drop(self.larger.insert(name.to_owned())),
            _ => {}
        }
    }

    fn add_absence(&mut self, count: &Count) {
        let is_known = self.has(Fault::Missing, &count.series);
        let absences = self.absences.entry(count.series.clone()).or_default();
        absences.push(count.clone());
        if is_known || absences.len() >= ABSENCES_MAX {
            for absence in std::mem::take(absences) {
                self.add_fault(Fault::Missing, &absence);
            }
        }
    }

    fn add_fault(&mut self, fault: Fault, count: &Count) {
        let entry = self.faults.entry((fault, count.series.clone()));
        let (_, spans) = entry.or_insert_with(|| (count.clone(), Spans::default()));
        *spans = spans.with(&Spans::from(count.window));
    }

    pub(super) fn report(&self, found: &mut Findings) {
        let mut by_period = BTreeMap::<(Fault, String), Vec<&Count>>::new();
        for ((fault, _), (first, spans)) in &self.faults {
            by_period.entry((*fault, spans.to_string())).or_default().push(first);
        }
        let names = |counts: &[&Count]| some_of(BTreeSet::from_iter(counts.iter().map(|it| metric_of(&it.series))));
        for ((fault, period), counts) in by_period.iter().take(LINES_MAX) {
            let (state, remedy) = wording(*fault);
            let example = counts[0].describe();
            found.differ(format!("series of {} are {state} in Pharos {period}: {example}", names(counts)), remedy);
        }
        if let Some(((fault, _), _)) = by_period.iter().nth(LINES_MAX) {
            let rest = Vec::from_iter(by_period.values().skip(LINES_MAX).flatten().copied());
            found.differ(
                format!("the numbers of series of {} differ in other periods", names(&rest)),
                wording(*fault).1,
            );
        }

        let faulty = BTreeSet::from_iter(self.faults.keys().map(|(_, series)| metric_of(series)));
        let unexplained = |names: &BTreeSet<String>| {
            let is_open = |name: &&String| !faulty.contains(name.as_str()) && !ALERT_METRICS.contains(&name.as_str());
            Some(some_of(names.iter().filter(is_open))).filter(|list| !list.is_empty())
        };
        found.not_checked.extend(unexplained(&self.doubtful).map(|list| {
            format!("Pharos lacks brief series of {list}, which only one of two scrapers or replicas may have seen")
        }));
        if ALERT_METRICS.iter().any(|name| self.doubtful.contains(*name)) {
            found.notes.push("Pharos lacks some past series of ALERTS, as it does before its rules start".to_owned());
        }
        found.notes.extend(unexplained(&self.larger).map(|list| format!("Pharos has some more series of {list}")));

        let is_equal = |name: &&String| !faulty.contains(name.as_str()) && !self.doubtful.contains(*name);
        found.equal += self.metrics.iter().filter(is_equal).count();
        found.coverage.push(format!("the numbers of series of {} metrics", self.metrics.len()));
    }
}

fn wording(fault: Fault) -> (&'static str, &'static str) {
    match fault {
        Fault::Missing => (
            "missing",
            "Import this time, or backfill a recorded series. If it lasts until now, compare the jobs, senders and drop.yml. To do without a metric, pass --ignore-metrics.",
        ),
        Fault::Surplus => (
            "more numerous",
            "Look for a label that only Pharos has. Remove those series with `pharos series delete`, or pass --ignore-metrics if you want them.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sparse_metric_is_missing_only_if_pharos_keeps_lacking_it() {
        let series = LabelSet::from_pairs([(METRIC_NAME, "backup_done")]);
        let is_missing = |presence: &[u8]| {
            let mut tally = Tally::default();
            for (at, new) in (0..).zip(presence) {
                let window = BlockSpan::new(at, at + 1);
                tally.add(&Count { series: series.clone(), window, old: 1.0, new: f64::from(*new) }, false);
            }
            tally.has(Fault::Missing, &series)
        };
        assert!(is_missing(&[0; 8]));
        assert!(!is_missing(&[0, 0, 0, 0, 1, 0, 0, 0, 0]));
    }
}
