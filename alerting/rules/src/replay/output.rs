//! The samples that replayed rules would have written, and how other rules read them.

use std::collections::HashMap;
use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::sample::{is_stale, stale_nan};
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use super::claim::{Claim, may_write};
use crate::RuleError;
use crate::configured_group::ConfiguredGroup;

/// The samples and staleness markers of consecutive evaluations of one rule.
#[derive(Debug)]
pub struct Output {
    pub series: Vec<OutputSeries>,
    /// The position of each label set in `series`.
    pub(super) indexes: HashMap<LabelSet, usize>,
    /// The rule's index in the plan.
    pub(super) rule: usize,
    pub(super) range: TimeRange,
    /// The ascending times in `range` at which the evaluation has failed.
    pub(super) failed: Vec<TimestampMs>,
    pub(super) bytes: usize,
}

impl Output {
    /// Returns the result of a series at a time, unless that is a staleness marker.
    pub(super) fn value(&self, labels: &LabelSet, ts: TimestampMs) -> Option<&Point> {
        sample_at(&self.series[*self.indexes.get(labels)?].samples, ts).filter(|point| !is_marker(point))
    }

    /// Returns whether the stored sample of a series at `ts` is to be removed, because the rule has not returned it.
    /// `stored` has the ascending times of the series' samples.
    pub(super) fn is_surplus(&self, claim: &Claim, labels: &LabelSet, ts: TimestampMs, stored: &[TimestampMs]) -> bool {
        let is_evaluated = self.range.contains(ts) && self.failed.binary_search(&ts).is_err();
        is_evaluated && self.value(labels, ts).is_none() && claim.may_remove(labels, ts, stored)
    }
}

#[derive(Debug)]
pub struct OutputSeries {
    pub labels: LabelSet,
    /// Sorted by time.
    pub samples: Vec<(TimestampMs, Point)>,
}

impl OutputSeries {
    pub fn labelled_samples(&self) -> impl Iterator<Item = (&LabelSet, &(TimestampMs, Point))> {
        std::iter::repeat(&self.labels).zip(&self.samples)
    }
}

/// The outputs of the rules that a query reads. They replace the stored series of those rules, which an earlier version
/// of a rule may have written.
#[derive(Clone, Debug, Default)]
pub struct Overlay(pub(super) Vec<Layer>);

/// The part of an overlay that comes from one rule.
#[derive(Clone, Debug)]
pub(super) struct Layer {
    pub group: Arc<ConfiguredGroup>,
    pub position: usize,
    pub claim: Option<Arc<Claim>>,
    /// From the start of the rule's replay to the newest sample that the query may see.
    pub range: TimeRange,
    pub outputs: Vec<Arc<Output>>,
}

impl Overlay {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the range in which the query sees the outputs of the rules that may write this series.
    pub fn range_of(&self, labels: &LabelSet) -> Option<TimeRange> {
        let writes = |layer: &&Layer| {
            may_write(&layer.group.group.rules[layer.position], |name, value| labels.get_or_empty(name) == value)
        };
        self.0.iter().filter(writes).map(|layer| layer.range).reduce(TimeRange::union)
    }

    /// Returns whether any of the rules may write a series that satisfies the matchers.
    pub fn may_match(&self, matchers: &[Matcher]) -> bool {
        let accepts = |name: &str, value: &str| matchers.iter().all(|it| it.name != name || it.matches(value));
        self.0.iter().any(|layer| may_write(&layer.group.group.rules[layer.position], accepts))
    }

    /// Returns whether a stored sample lies between a computed one and the next slot, so that both stand for one period.
    pub fn replaces(&self, labels: &LabelSet, ts: TimestampMs) -> bool {
        self.0.iter().any(|layer| {
            let Some(output) = layer.output_at(ts) else { return false };
            let slot = ts - (ts - output.range.start_ms) % layer.group.interval_ms;
            slot != ts && slot <= layer.range.end_ms && output.value(labels, slot).is_some()
        })
    }

    /// Returns whether the results of the rules replace stored samples.
    pub fn is_replacing(&self) -> bool {
        self.0.iter().any(|layer| layer.claim.is_some())
    }

    /// Returns whether a stored sample is to be removed, because its rule no longer returns it. `stored` has the
    /// ascending times of the series' samples.
    pub fn removes(&self, labels: &LabelSet, ts: TimestampMs, stored: &[TimestampMs]) -> bool {
        self.0.iter().any(|layer| {
            let claimed = layer.claim.as_ref().zip(layer.output_at(ts));
            claimed.is_some_and(|(claim, output)| output.is_surplus(claim, labels, ts, stored))
        })
    }

    /// Returns the matching samples. A series may be returned in several parts.
    pub fn select(&self, matchers: &[Matcher], range: TimeRange) -> Vec<(&LabelSet, &[(TimestampMs, Point)])> {
        let mut parts = Vec::new();
        for layer in &self.0 {
            let end_ms = range.end_ms.min(layer.range.end_ms);
            let series = layer.outputs.iter().flat_map(|output| &output.series);
            for OutputSeries { labels, samples } in series.filter(|series| all_match(matchers, &series.labels)) {
                let samples = &samples[samples.partition_point(|(ts, _)| *ts < range.start_ms)..];
                let samples = &samples[..samples.partition_point(|(ts, _)| *ts <= end_ms)];
                parts.extend((!samples.is_empty()).then_some((labels, samples)));
            }
        }
        parts
    }
}

impl Layer {
    /// Returns the last output that has begun by `ts`.
    fn output_at(&self, ts: TimestampMs) -> Option<&Output> {
        let begun = &self.outputs[..self.outputs.partition_point(|output| output.range.start_ms <= ts)];
        begun.last().map(|output| &**output)
    }
}

pub(super) fn sample_at(samples: &[(TimestampMs, Point)], ts: TimestampMs) -> Option<&Point> {
    samples.binary_search_by_key(&ts, |(ts, _)| *ts).ok().map(|at| &samples[at].1)
}

pub(super) fn marker() -> Point {
    Point::Float(stale_nan())
}

pub(super) fn is_marker(point: &Point) -> bool {
    match point {
        Point::Float(value) => is_stale(*value),
        Point::Histogram(histogram) => is_stale(histogram.sum),
    }
}

/// Builds an output evaluation by evaluation. Series are identified by index, so that a sample needs no lookup.
#[derive(Debug, Default)]
pub(super) struct OutputBuilder {
    series: Vec<OutputSeries>,
    indexes: HashMap<LabelSet, usize>,
    /// The newest evaluation that returned each series, even if that evaluation failed.
    returned_at: Vec<Option<TimestampMs>>,
    /// The series of the newest successful evaluation.
    open: Vec<usize>,
    failed: Vec<TimestampMs>,
    pub bytes: usize,
}

impl OutputBuilder {
    /// Continues after an output whose `open` series have no staleness marker yet.
    pub(super) fn new(open: Vec<LabelSet>) -> Self {
        let mut builder = Self::default();
        let open = open.into_iter().map(|labels| builder.index_of(labels)).collect();
        Self { open, ..builder }
    }

    pub(super) fn index_of(&mut self, labels: LabelSet) -> usize {
        *self.indexes.entry(labels).or_insert_with_key(|labels| {
            self.bytes += size_of::<OutputSeries>() + size_of::<(LabelSet, usize)>() + labels.as_bytes().len();
            self.series.push(OutputSeries { labels: labels.clone(), samples: Vec::new() });
            self.returned_at.push(None);
            self.series.len() - 1
        })
    }

    /// Adds the result of an evaluation, and marks the series that it no longer has as stale. An error adds nothing.
    pub(super) fn push(
        &mut self,
        ts: TimestampMs,
        elements: Vec<(usize, Point)>,
        limit: usize,
    ) -> Result<(), RuleError> {
        if elements.iter().any(|(at, _)| self.returned_at[*at].replace(ts) == Some(ts)) {
            self.failed.push(ts);
            return Err(RuleError::SameSeries);
        }
        if limit > 0 && elements.len() > limit {
            self.failed.push(ts);
            return Err(RuleError::SeriesLimit { limit, series: elements.len() });
        }

        let before = std::mem::replace(&mut self.open, elements.iter().map(|(at, _)| *at).collect());
        let ended = before.into_iter().filter(|at| self.returned_at[*at] != Some(ts));
        for (at, point) in ended.map(|at| (at, marker())).chain(elements) {
            self.bytes += size_of::<(TimestampMs, Point)>();
            if let Point::Histogram(histogram) = &point {
                self.bytes += histogram.size_bytes();
            }
            self.series[at].samples.push((ts, point));
        }

        Ok(())
    }

    /// Returns the output, and the series that have no staleness marker yet.
    pub(super) fn finish(mut self, rule: usize, range: TimeRange) -> (Output, Vec<LabelSet>) {
        let open = self.open.iter().map(|at| self.series[*at].labels.clone()).collect();
        self.series.iter_mut().for_each(|series| series.samples.shrink_to_fit());
        (
            Output { series: self.series, indexes: self.indexes, rule, range, failed: self.failed, bytes: self.bytes },
            open,
        )
    }
}
