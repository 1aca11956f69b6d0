//! The model of one partition: every stored sample, and what retention has been allowed to do with it.
//!
//! Retention removes whole files at times of its own choosing, so the model gives bounds. A query may return only
//! samples of the model, and must return those that retention has never been allowed to remove.

use std::collections::BTreeMap;

use pharos_model::{TimeRange, TimestampMs};

use super::HOUR_MS;
use super::operations::Settings;
use super::queries::{RawSamples, Totals, WindowTotals};
use crate::downsample::window_end;
use crate::manifest::{FileEntry, Manifest};

/// How a sample entered the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Head,
    /// The write with this number, before the seal floor.
    Late(usize),
    /// The import with this number.
    Import(usize),
    Several,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    value: f64,
    source: Source,
    may_lose_raw: bool,
    is_downsampled: bool,
    /// Whether the raw sample may have expired while downsampling was off.
    may_skip_downsampling: bool,
    is_in_late_head: bool,
    may_lose_downsampled: bool,
    /// A deletion removes whole windows from downsampled files, so it can take undeleted samples with it.
    shares_window_with_deletion: bool,
}

impl Sample {
    fn must_be_represented(&self) -> bool {
        let gets_downsampled = self.is_downsampled || !self.may_skip_downsampling;
        !self.may_lose_raw || (gets_downsampled && !self.may_lose_downsampled && !self.shares_window_with_deletion)
    }

    fn has_left_head(&self, ts: TimestampMs, dropped_until_ms: TimestampMs) -> bool {
        !self.is_in_late_head && (ts < dropped_until_ms || matches!(self.source, Source::Import(_)))
    }
}

/// The samples by series and timestamp.
#[derive(Debug, Default)]
pub(super) struct Model(BTreeMap<(usize, TimestampMs), Sample>);

impl Model {
    pub(super) fn value(&self, series: usize, ts: TimestampMs) -> Option<f64> {
        self.0.get(&(series, ts)).map(|sample| sample.value)
    }

    pub(super) fn add(&mut self, series: usize, ts: TimestampMs, value: f64, source: Source) {
        let new = Sample {
            value,
            source,
            may_lose_raw: false,
            is_downsampled: false,
            may_skip_downsampling: false,
            is_in_late_head: false,
            may_lose_downsampled: false,
            shares_window_with_deletion: false,
        };
        let sample = self.0.entry((series, ts)).or_insert(new);
        if sample.source != source {
            sample.source = Source::Several;
        }
        sample.is_in_late_head |= matches!(source, Source::Late(_));
    }

    /// Records that all late samples are in data files.
    pub(super) fn note_flushed(&mut self) {
        self.0.values_mut().for_each(|sample| sample.is_in_late_head = false);
    }

    pub(super) fn delete(&mut self, series: usize, range: TimeRange) {
        self.0.retain(|(of, ts), _| *of != series || !range.contains(*ts));
        let edges = [range.start_ms, range.end_ms].map(|ts| window_end(ts, HOUR_MS));
        for ((of, ts), sample) in &mut self.0 {
            sample.shares_window_with_deletion |= *of == series && edges.contains(&window_end(*ts, HOUR_MS));
        }
    }

    /// Records what a retention pass may remove when the tenant's newest sample is at `newest_ms`.
    pub(super) fn allow_expiry(&mut self, settings: &Settings, newest_ms: TimestampMs) {
        for ((series, ts), sample) in &mut self.0 {
            // A file's span ends a millisecond after its last sample, and can be the reference time.
            let age_ms = newest_ms + 1 - ts;
            sample.may_lose_raw |= settings.raw_ms_of(*series).is_some_and(|keep_ms| age_ms >= keep_ms);
            sample.may_skip_downsampling |= sample.may_lose_raw && !settings.downsamples;
            sample.may_lose_downsampled |=
                sample.may_lose_raw && settings.downsampled_ms[1].is_none_or(|keep_ms| age_ms >= keep_ms);
        }
    }

    /// Records which samples have an hourly file. When that file is written is up to compaction, so the manifest is
    /// consulted for it.
    pub(super) fn note_downsampled(&mut self, raw: &RawSamples, manifest: &Manifest, dropped_until_ms: TimestampMs) {
        let has_hourly = |file: &FileEntry| {
            manifest.downsampled.iter().any(|hourly| hourly.resolution_ms == HOUR_MS && hourly.is_copy_of(file))
        };
        for (&(_, ts), sample) in self.0.iter_mut().filter(|(key, _)| raw.contains_key(key)) {
            sample.is_downsampled =
                sample.has_left_head(ts, dropped_until_ms) && manifest.files_in(TimeRange::new(ts, ts)).all(has_hourly);
        }
    }

    pub(super) fn check_values(&self, found: &RawSamples) {
        for (key, value) in found {
            assert_eq!(Some(*value), self.value(key.0, key.1), "the series and time {key:?} have a wrong value");
        }
    }

    pub(super) fn check_raw(&self, found: &RawSamples) {
        self.check_values(found);
        for (key, sample) in self.0.iter().filter(|(_, sample)| !sample.may_lose_raw) {
            assert!(found.contains_key(key), "the series and time {key:?} are missing: {sample:?}");
        }
    }

    /// Checks that no data file has raw samples before `until_ms`.
    pub(super) fn check_expired(&self, found: &RawSamples, until_ms: TimestampMs, dropped_until_ms: TimestampMs) {
        for key @ (_, ts) in found.keys().filter(|(_, ts)| *ts < until_ms) {
            assert!(!self.0[key].has_left_head(*ts, dropped_until_ms), "the series and time {key:?} have not expired");
        }
    }

    /// Checks the hourly totals of a query that may read downsampled files.
    pub(super) fn check_totals(&self, found: &WindowTotals, resolution_ms: i64) {
        let mut windows: BTreeMap<_, Vec<&Sample>> = found.keys().map(|window| (*window, Vec::new())).collect();
        for ((series, ts), sample) in &self.0 {
            windows.entry((*series, window_end(*ts, HOUR_MS))).or_default().push(sample);
        }
        for (window, samples) in windows {
            let totals = |samples: &mut dyn Iterator<Item = &&Sample>| Totals::of(samples.map(|sample| sample.value));
            let all = totals(&mut samples.iter());
            let required = totals(&mut samples.iter().filter(|sample| sample.must_be_represented()));
            let found = found.get(&window).copied().unwrap_or(Totals::EMPTY);
            let context = || format!("{window:?} at {resolution_ms} ms has {found:?} of {samples:?}");
            assert!(all.includes(&found), "too much: {}", context());
            // Samples of different sources cannot be compared one by one once their raw samples are gone.
            let is_countable = samples.iter().all(|sample| !sample.may_lose_raw)
                || samples.iter().all(|sample| sample.source == samples[0].source && sample.source != Source::Several);
            let required =
                if is_countable { required } else { Totals { count: required.count.min(1), sum: 0.0, ..required } };
            assert!(found.includes(&required), "too little: {}", context());
        }
    }
}
