//! What the replicas have of a series, and what has been chosen from them.

use pharos_model::{BlockSpan, Sample, TimestampMs};

use crate::spans::Spans;

pub(crate) const ALWAYS: BlockSpan = BlockSpan { start_ms: TimestampMs::MIN, end_ms: TimestampMs::MAX };

/// A shorter time between two samples is no hole that another import could have filled.
const HOLE_MIN_MS: i64 = 600_000;

/// One replica at one resolution.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    /// A hash of its replica labels.
    pub id: u64,
    pub resolution_ms: i64,
    /// One track for each member of the family.
    pub tracks: Vec<Track>,
}

/// What one replica has of one series, in time order. It has either raw samples or windows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Track {
    /// The samples other than staleness markers. A native histogram is represented by its count.
    pub samples: Vec<Sample>,
    pub markers: Vec<TimestampMs>,
    pub windows: Vec<Window>,
}

/// A summary of the samples in an aligned span.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub span: BlockSpan,
    pub count: u32,
    pub min: f64,
    pub max: f64,
    /// The last value of a counter, or an estimate of it.
    pub last: f64,
}

/// The state of the choice for one series.
#[derive(Clone, Debug, Default)]
pub(super) struct Chosen {
    pub samples: Vec<Sample>,
    /// These two have the times of each replica.
    pub kept: Vec<Spans>,
    pub left: Vec<Spans>,
}

impl Track {
    /// Returns the times of all samples and markers, and the last millisecond of each window.
    pub(crate) fn times(&self) -> impl Iterator<Item = TimestampMs> {
        let samples = self.samples.iter().map(|sample| sample.ts);
        samples.chain(self.markers.iter().copied()).chain(self.windows.iter().map(|window| window.span.end_ms - 1))
    }

    /// Adds what another block has of the same replica. Of two windows of the same time, the fuller one stays.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.samples.extend(&other.samples);
        self.markers.extend(&other.markers);
        self.windows.extend(&other.windows);
        self.sort();
    }

    pub(crate) fn sort(&mut self) {
        if !self.samples.is_sorted_by(|a, b| a.ts < b.ts) {
            self.samples.sort_by_key(|sample| sample.ts);
            self.samples.dedup_by_key(|sample| sample.ts);
        }
        self.markers.sort_unstable();
        self.windows.sort_by_key(|window| (window.span, u32::MAX - window.count));
        self.windows.dedup_by_key(|window| window.span);
    }

    /// Returns whether two blocks with the same labels contradict each other, so that their series is not the same: they
    /// have different values at one time, or rising values that would fall if they were interleaved.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        let Some(common) = self.life().zip(other.life()).map(|(ours, theirs)| BlockSpan {
            start_ms: ours.start_ms.max(theirs.start_ms),
            end_ms: ours.end_ms.min(theirs.end_ms),
        }) else {
            return false;
        };
        let ours = within(&self.samples, common);
        let theirs = within(&other.samples, common);
        let mut both = [ours, theirs].concat();
        both.sort_by_key(|sample| sample.ts);

        let differs = |pair: &[Sample]| pair[0].ts == pair[1].ts && pair[0].value.to_bits() != pair[1].value.to_bits();
        let falls = |samples: &[Sample]| samples.windows(2).filter(|pair| pair[1].value < pair[0].value).count();
        let is_counter = 10 * (falls(ours) + falls(theirs)) < both.len();
        both.windows(2).any(differs) || (is_counter && 3 * falls(&both) > both.len() && both.len() >= 10)
    }

    /// Returns whether the tracks have different values at one timestamp.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        self.samples.iter().any(|ours| other.sample_at(ours.ts).is_some_and(|it| !is_same(it.value, ours.value)))
    }

    /// Returns whether a time is between two of its samples, and not in a hole.
    pub(crate) fn covers(&self, ts: TimestampMs) -> bool {
        let next = self.samples.partition_point(|sample| sample.ts < ts);
        let (Some(after), Some(life)) = (self.samples.get(next), self.life()) else { return false };
        let usual_ms = (life.end_ms - life.start_ms) / self.samples.len() as i64;
        after.ts == ts || (next > 0 && after.ts - self.samples[next - 1].ts <= HOLE_MIN_MS.max(2 * usual_ms))
    }

    pub(crate) fn has(&self, sample: Sample) -> bool {
        self.sample_at(sample.ts).is_some_and(|ours| is_same(ours.value, sample.value))
    }

    fn sample_at(&self, ts: TimestampMs) -> Option<Sample> {
        self.samples.binary_search_by_key(&ts, |sample| sample.ts).ok().map(|at| self.samples[at])
    }

    /// Returns the time from the first to the last sample or window.
    pub(crate) fn life(&self) -> Option<BlockSpan> {
        let samples = self.samples.first().zip(self.samples.last()).map(|(first, last)| (first.ts, last.ts + 1));
        let windows = self.windows.first().zip(self.windows.last());
        let (start_ms, end_ms) = samples.or(windows.map(|(first, last)| (first.span.start_ms, last.span.end_ms)))?;
        Some(BlockSpan { start_ms, end_ms })
    }

    /// Returns the first sample. For windows, it is an estimate.
    pub(super) fn first(&self) -> Option<Sample> {
        self.samples.first().copied().or_else(|| Some(self.windows.first()?.first_sample(&self.windows)))
    }

    /// Returns the track as windows of this resolution, which must be no finer than its own.
    pub(crate) fn windows_at(&self, resolution_ms: i64) -> Vec<Window> {
        summarize(self.samples.iter().map(Window::from).chain(self.windows.iter().copied()), resolution_ms)
    }
}

impl Window {
    /// Estimates the first sample of a counter, as late as it can be. `others` show how many samples are usual.
    pub(super) fn first_sample(&self, others: &[Self]) -> Sample {
        Sample { ts: self.span.start_ms + self.uncovered_ms(others), value: self.min }
    }

    /// Estimates the last sample of a counter, as early as it can be.
    pub(super) fn last_sample(&self, others: &[Self]) -> Sample {
        Sample { ts: self.span.end_ms - 1 - self.uncovered_ms(others), value: self.last }
    }

    fn uncovered_ms(&self, others: &[Self]) -> i64 {
        let usual = i64::from(others.iter().map(|window| window.count).fold(self.count, u32::max));
        (self.span.end_ms - self.span.start_ms - 1) * (usual - i64::from(self.count) + 1) / usual
    }
}

impl From<&Sample> for Window {
    fn from(&Sample { ts, value }: &Sample) -> Self {
        Self { span: BlockSpan { start_ms: ts, end_ms: ts + 1 }, count: 1, min: value, max: value, last: value }
    }
}

impl Chosen {
    /// Returns the replica from which a time is taken.
    pub(super) fn replica_at(&self, ts: TimestampMs) -> Option<usize> {
        self.kept.iter().position(|kept| kept.contains(ts))
    }
}

/// Adds up finer windows, which must be in time order.
pub(crate) fn summarize(finer: impl Iterator<Item = Window>, resolution_ms: i64) -> Vec<Window> {
    let mut windows: Vec<Window> = Vec::new();
    for part in finer {
        match windows.last_mut().filter(|window| window.span.contains(part.span.start_ms)) {
            Some(window) => {
                window.count = window.count.saturating_add(part.count);
                window.min = window.min.min(part.min);
                window.max = window.max.max(part.max);
                window.last = part.last;
            }
            None => windows.push(Window { span: BlockSpan::aligned(part.span.start_ms, resolution_ms), ..part }),
        }
    }
    windows
}

fn is_same(a: f64, b: f64) -> bool {
    a.to_bits() == b.to_bits()
}

pub(super) fn within(samples: &[Sample], span: BlockSpan) -> &[Sample] {
    let rest = &samples[samples.partition_point(|sample| sample.ts < span.start_ms)..];
    &rest[..rest.partition_point(|sample| sample.ts < span.end_ms)]
}
