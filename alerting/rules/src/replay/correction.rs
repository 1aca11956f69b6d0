//! Finds what must change for the stored series of a rule to equal its results. It changes nothing itself.
//!
//! Invariants: only samples at the rule's own slots change, and only at slots whose evaluation has succeeded on complete
//! input. No series changes that another server may have written, and a repair removes nothing. Any subset of the
//! changes can be applied, and the rest is then found again.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use super::claim::{Claim, MARKER_SHIFT_MS};
use super::comparison::is_same;
use super::gaps::IncompleteSlots;
use super::history::{History, Parts, ReplayError, Steps};
use super::output::{Output, OutputSeries, is_marker, marker, sample_at};
use super::plan::{Plan, PlannedRule};

/// The changes to the series of one rule at consecutive slots.
#[derive(Debug, Default)]
pub struct Correction {
    /// The samples and staleness markers that are missing.
    pub added: Vec<OutputSeries>,
    pub changed: Vec<ChangedSeries>,
    /// The numbers of values that appear, change and disappear. Staleness markers do not count.
    pub counts: ChangeCounts,
    pub example: Option<Difference>,
    /// The number of values that disappear from each series.
    pub removed: Vec<(LabelSet, u64)>,
    pub kept: Option<Kept>,
}

/// A sample that stays although it differs from the results, because it may have another writer.
#[derive(Debug)]
pub struct Kept {
    pub reason: KeptReason,
    pub labels: LabelSet,
    pub ts: TimestampMs,
}

/// If several reasons apply, the first is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeptReason {
    /// The rule has another result for a series that another server may have written.
    Contested,
    /// The rule does not return the sample and probably wrote it, but nobody has confirmed that.
    Unconfirmed,
    /// The rule does not return the series, which another server may have written.
    Foreign,
    /// The rule does not return the sample, and its series has samples at other times nearby.
    OtherTimes,
}

impl Correction {
    fn keep(&mut self, reason: KeptReason, labels: &LabelSet, ts: TimestampMs) {
        if self.kept.as_ref().is_none_or(|kept| reason < kept.reason) {
            self.kept = Some(Kept { reason, labels: labels.clone(), ts });
        }
    }
}

#[derive(Debug)]
pub struct ChangedSeries {
    pub labels: LabelSet,
    /// The new value of each stored sample, or `None` if it is to be removed. Sorted by time.
    pub samples: Vec<(TimestampMs, Option<Point>)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCounts {
    pub added: u64,
    pub replaced: u64,
    pub removed: u64,
}

/// A stored value, and the result that takes its place.
#[derive(Debug)]
pub struct Difference {
    pub labels: LabelSet,
    pub ts: TimestampMs,
    pub stored: Point,
    pub computed: Option<Point>,
}

/// Compares an output with the stored samples, in parts that fit into memory.
#[derive(Debug)]
pub struct Corrector<'a> {
    planned: &'a PlannedRule,
    claim: &'a Claim,
    output: &'a Output,
    /// The rule's output for the slots just before.
    previous: Option<&'a Output>,
    /// The outputs of the other rules with the same name.
    siblings: Vec<&'a Output>,
    incomplete: &'a IncompleteSlots,
    steps: Steps,
    parts: Parts,
}

impl<'a> Corrector<'a> {
    /// `slice` has all outputs for the time of `output`.
    ///
    /// # Panics
    ///
    /// If the plan is not one [for replacing](Plan::for_replacing).
    pub fn new(plan: &'a Plan, output: &'a Output, slice: &'a [Arc<Output>], incomplete: &'a IncompleteSlots) -> Self {
        let planned = &plan.rules[output.rule];
        let claim = planned.claim.as_deref().expect("the plan is for replacing");
        let interval_ms = planned.group.interval_ms;
        let outputs = || slice.iter().map(|other| &**other);
        let previous = outputs()
            .find(|other| other.rule == output.rule && other.range.end_ms + interval_ms == output.range.start_ms);
        let has_same_name =
            |rule: usize| rule != output.rule && plan.rules[rule].rule().name() == planned.rule().name();
        let siblings =
            outputs().filter(|other| other.range.overlaps(output.range) && has_same_name(other.rule)).collect();

        let count = ((output.range.end_ms - output.range.start_ms) / interval_ms) as usize + 1;
        let steps = Steps { start_ms: output.range.start_ms, interval_ms, count };
        Self { planned, claim, output, previous, siblings, incomplete, steps, parts: Parts::new(steps, usize::MAX) }
    }

    pub fn rule(&self) -> &'a PlannedRule {
        self.planned
    }

    /// Returns the changes of the next part. Fails if the stored samples cannot be read.
    pub async fn next_part(&mut self, history: &dyn History) -> Result<Option<Correction>, ReplayError> {
        let rule = self.planned.rule();
        let labels = rule.labels().into_iter().chain([(METRIC_NAME, rule.name())]);
        let matchers: Vec<Matcher> = labels.map(|(name, value)| Matcher::equal(name, value)).collect();
        let read = |part: Steps| {
            let margin_ms = 2 * part.interval_ms;
            history.samples(matchers.clone(), TimeRange::new(part.start_ms - margin_ms, part.end_ms() + margin_ms))
        };

        let Some((part, stored)) = self.parts.next(read).await else { return Ok(None) };
        let stored = stored.map_err(|error| match error {
            ReplayError::Unavailable(_) => error,
            _ => ReplayError::Failed(format!("the stored samples of {} cannot be read: {error}", rule.name())),
        })?;
        let part = self.steps.part(part);
        Ok(Some(self.compare(TimeRange::new(part.start_ms, part.end_ms()), &stored.series)))
    }

    fn compare(&self, range: TimeRange, stored: &[OutputSeries]) -> Correction {
        let by_labels: HashMap<&LabelSet, &OutputSeries> =
            stored.iter().map(|series| (&series.labels, series)).collect();
        let mut correction = Correction::default();
        for OutputSeries { labels, samples } in &self.output.series {
            let stored = by_labels.get(labels).map_or(&[][..], |series| &series.samples);
            self.compare_series(range, labels, samples, stored, &mut correction);
        }
        for series in stored.iter().filter(|series| !self.output.indexes.contains_key(&series.labels)) {
            self.compare_series(range, &series.labels, &[], &series.samples, &mut correction);
        }
        correction
    }

    fn compare_series(
        &self,
        range: TimeRange,
        labels: &LabelSet,
        computed: &[(TimestampMs, Point)],
        stored: &[(TimestampMs, Point)],
        correction: &mut Correction,
    ) {
        if self.claim.foreign.may_include(labels) {
            if let Some((reason, ts)) = difference_of_foreign(range, computed, stored) {
                correction.keep(reason, labels, ts);
            }
            return;
        }

        let interval_ms = self.steps.interval_ms;
        let stored_times: Vec<TimestampMs> = stored.iter().map(|(ts, _)| *ts).collect();
        let is_slot = |ts: &TimestampMs| range.contains(*ts) && (ts - range.start_ms) % interval_ms == 0;
        let slots: BTreeSet<TimestampMs> = computed.iter().chain(stored).map(|(ts, _)| *ts).filter(is_slot).collect();

        let mut added = Vec::new();
        let mut changed = Vec::new();
        let mut removed = 0;
        for ts in slots.into_iter().filter(|ts| self.may_change(labels, *ts)) {
            let result = sample_at(computed, ts);
            let value = result.filter(|point| !is_marker(point));
            let difference = |stored: &Point| Difference {
                labels: labels.clone(),
                ts,
                stored: stored.clone(),
                computed: value.cloned(),
            };

            match (value, held_for(stored, ts)) {
                (Some(value), Some((at, old))) if !is_marker(old) => {
                    if !is_same(old, value) {
                        changed.push((at, Some(value.clone())));
                        correction.counts.replaced += 1;
                        correction.example.get_or_insert_with(|| difference(old));
                    }
                }
                (None, Some((at, old))) if !is_marker(old) => {
                    if self.output.is_surplus(self.claim, labels, ts, &stored_times) {
                        // The series must still end with a marker, or its previous value would linger.
                        let is_open = result.is_some() || self.follows_value(labels, stored, &stored_times, ts);
                        changed.push((at, (is_open && at == ts).then(marker)));
                        removed += 1;
                        correction.example.get_or_insert_with(|| difference(old));
                    } else if self.claim.seems_own(labels, ts, &stored_times) {
                        correction.keep(KeptReason::Unconfirmed, labels, ts);
                    } else if !self.claim.is_shared(labels, ts) {
                        correction.keep(KeptReason::OtherTimes, labels, ts);
                    }
                }
                _ if is_recorded_nearby(stored, ts, interval_ms) => {}
                (Some(value), held) => {
                    match held {
                        Some(_) => changed.push((ts, Some(value.clone()))),
                        None => added.push((ts, value.clone())),
                    }
                    correction.counts.added += 1;
                }
                (None, None) if self.siblings.iter().all(|other| other.value(labels, ts).is_none()) => {
                    added.push((ts, marker()));
                }
                (None, _) => {}
            }
        }

        correction.counts.removed += removed;
        correction.removed.extend((removed > 0).then(|| (labels.clone(), removed)));
        correction.added.extend((!added.is_empty()).then(|| OutputSeries { labels: labels.clone(), samples: added }));
        correction
            .changed
            .extend((!changed.is_empty()).then(|| ChangedSeries { labels: labels.clone(), samples: changed }));
    }

    fn may_change(&self, labels: &LabelSet, ts: TimestampMs) -> bool {
        // As in live evaluation, the first value of a sample wins.
        let mut earlier = self.siblings.iter().filter(|other| other.rule < self.output.rule);
        self.incomplete.kind_at(self.output.rule, ts + self.planned.offset_ms()).is_none()
            && self.output.failed.binary_search(&ts).is_err()
            && earlier.all(|other| other.value(labels, ts).is_none())
    }

    /// Returns whether the stored sample before `ts` is a value that stays. `times` has the times of `stored`.
    fn follows_value(
        &self,
        labels: &LabelSet,
        stored: &[(TimestampMs, Point)],
        times: &[TimestampMs],
        ts: TimestampMs,
    ) -> bool {
        let Some((at, point)) = stored[..times.partition_point(|at| *at < ts)].last() else { return false };
        let mut outputs = self.previous.into_iter().chain([self.output]);
        let is_removed =
            self.may_change(labels, *at) && outputs.any(|it| it.is_surplus(self.claim, labels, *at, times));
        !is_marker(point) && !is_removed
    }
}

/// Returns how and when a series that another server may have written first differs from the results.
fn difference_of_foreign(
    range: TimeRange,
    computed: &[(TimestampMs, Point)],
    stored: &[(TimestampMs, Point)],
) -> Option<(KeptReason, TimestampMs)> {
    let is_value = |(ts, point): &&(TimestampMs, Point)| range.contains(*ts) && !is_marker(point);
    if computed.is_empty() {
        return stored.iter().find(is_value).map(|(ts, _)| (KeptReason::Foreign, *ts));
    }

    let differs = |(ts, point): &&(TimestampMs, Point)| !sample_at(stored, *ts).is_some_and(|old| is_same(old, point));
    computed.iter().filter(is_value).find(differs).map(|(ts, _)| (KeptReason::Contested, *ts))
}

/// Returns the stored sample of a slot and its time. An earlier backfill may have stored it behind a staleness marker.
fn held_for(stored: &[(TimestampMs, Point)], slot: TimestampMs) -> Option<(TimestampMs, &Point)> {
    let own = sample_at(stored, slot)?;
    let displaced = sample_at(stored, slot + MARKER_SHIFT_MS).filter(|next| is_marker(own) && !is_marker(next));
    Some(displaced.map_or((slot, own), |displaced| (slot + MARKER_SHIFT_MS, displaced)))
}

/// Returns whether another evaluator has recorded the period of a slot, so that one more sample would double it.
fn is_recorded_nearby(stored: &[(TimestampMs, Point)], slot: TimestampMs, interval_ms: i64) -> bool {
    let end_ms = slot + interval_ms / 2;
    let later = &stored[stored.partition_point(|(ts, _)| *ts <= end_ms - interval_ms)..];
    later.iter().take_while(|(ts, _)| *ts <= end_ms).any(|(_, point)| !is_marker(point))
}

#[cfg(test)]
mod tests;
