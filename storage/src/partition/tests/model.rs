//! Runs random commands against a simple model, interleaved with restarts and moves to another directory.

use std::collections::{BTreeMap, HashSet};

use pharos_append::SamplePosition;
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::record::{RecordTime, RejectedSample, StartTimestampMode, delete_series, drop_covered, seal_floor};

const SERIES: usize = 6;

#[derive(Clone, Debug)]
enum Op {
    Append {
        window_ms: i64,
        time_ms: Option<i64>,
        samples: Vec<(usize, i64, u8)>,
    },
    /// Appends enough samples to fill several chunks of one series.
    Run {
        series: usize,
        from: i64,
        count: i64,
        kind: Kind,
    },
    /// Appends enough out-of-order samples, at odd timestamps, to fill a chunk.
    OutOfOrderRun {
        series: usize,
        from: i64,
        count: i64,
        kind: Kind,
    },
    Seal(i64),
    Drop(i64),
    Delete {
        series: usize,
        from: i64,
        to: i64,
    },
    Flush,
    Checkpoint,
    Reopen,
    Move,
}

/// The sample type of a run.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Floats,
    Histograms,
    /// Alternating floats and histograms.
    Mixed,
}

impl Kind {
    fn bits(self, i: i64) -> u64 {
        let is_histogram = match self {
            Self::Floats => false,
            Self::Histograms => true,
            Self::Mixed => i / 30 % 2 == 1,
        };
        if is_histogram { histogram_bits(i as u32) } else { (i as f64 * 0.7).to_bits() }
    }
}

fn kinds() -> impl Strategy<Value = Kind> {
    prop_oneof![2 => Just(Kind::Floats), 1 => Just(Kind::Histograms), 1 => Just(Kind::Mixed)]
}

/// Returns the start timestamp of a sample. Series have one never, always or occasionally.
fn start_of(series: usize, ts: i64) -> i64 {
    match series % 3 {
        0 => 0,
        1 => ts.wrapping_sub(30_000),
        _ if ts.div_euclid(30_000) % 50 < 20 => 0,
        _ => ts.div_euclid(HOUR_MS),
    }
}

fn times() -> impl Strategy<Value = i64> {
    prop_oneof![4 => (0..400_i64).prop_map(|t| t * 30_000), 1 => 0..4 * HOUR_MS, 1 => Just(2_000 * HOUR_MS), 1 => Just(i64::MIN)]
}

fn floors() -> impl Strategy<Value = i64> {
    (0..24_i64).prop_map(|t| t * HOUR_MS / 6)
}

fn ops() -> impl Strategy<Value = Op> {
    let windows = prop_oneof![Just(0), Just(HOUR_MS / 2), Just(2 * HOUR_MS)];
    let now = prop::option::of((0..400_i64).prop_map(|t| t * 30_000));
    prop_oneof![
        6 => (windows, now, prop::collection::vec((0..SERIES, times(), 0..5_u8), 1..20)).prop_map(|(window_ms, time_ms, samples)| Op::Append { window_ms, time_ms, samples }),
        4 => (0..SERIES, 0..240_i64, 1..200_i64, kinds()).prop_map(|(series, from, count, kind)| Op::Run { series, from: from * 30_000, count, kind }),
        3 => (0..SERIES, 0..240_i64, 1..80_i64, kinds()).prop_map(|(series, from, count, kind)| Op::OutOfOrderRun { series, from: from * 30_000 + 7, count, kind }),
        1 => floors().prop_map(Op::Seal),
        2 => floors().prop_map(Op::Drop),
        1 => (0..SERIES, times(), times()).prop_map(|(series, from, to)| Op::Delete { series, from, to }),
        1 => Just(Op::Flush),
        2 => Just(Op::Checkpoint),
        2 => Just(Op::Reopen),
        1 => Just(Op::Move),
    ]
}

#[derive(Debug)]
struct ModelSeries {
    reference: SeriesRef,
    newest: (i64, u64),
    samples: BTreeMap<i64, u64>,
    deleted: Vec<(i64, i64)>,
}

/// The simplest possible model of a head.
#[derive(Debug, Default)]
struct Model {
    series: BTreeMap<LabelSet, ModelSeries>,
    references_seen: HashSet<SeriesRef>,
    max_ts: Option<i64>,
    /// Whether the head exists. The first append creates it.
    exists: bool,
    floor: i64,
    dropped: i64,
}

enum Verdict {
    Stored,
    Duplicate,
    Rejected(RejectReason),
}

/// The newest time of the head before the record, the out-of-order window, and the record's time.
type Bounds = (Option<i64>, i64, Option<i64>);

fn note(verdict: Verdict, position: SamplePosition, response: &mut AppendResponse) {
    match verdict {
        Verdict::Stored => {}
        Verdict::Duplicate => response.duplicates += 1,
        Verdict::Rejected(reason) => response.rejected.push(RejectedSample { position, reason }),
    }
}

impl Model {
    fn new() -> Self {
        Self { floor: i64::MIN, dropped: i64::MIN, ..Self::default() }
    }

    fn judge(&self, labels: &LabelSet, ts: i64, bits: u64, bounds: Bounds) -> Verdict {
        let (max_ts, window, time_ms) = bounds;
        let now = time_ms.unwrap_or(i64::MAX);
        let behind = |ms: i64| max_ts.map_or(i64::MIN, |max| max.min(now) - ms).max(self.floor);
        let series = self.series.get(labels);
        let newest = series.map(|series| series.newest.0);
        if ts > limits(0).max_timestamp_ms || ts == i64::MIN {
            return Verdict::Rejected(RejectReason::OutOfBounds);
        }
        let same_time = |found: u64| {
            if found == bits { Verdict::Duplicate } else { Verdict::Rejected(RejectReason::DuplicateTimestamp) }
        };
        if newest == Some(ts) {
            return same_time(series.unwrap().newest.1);
        }
        let in_order_from = behind(window.max(HOUR_MS));
        if newest.is_none_or(|newest| ts > newest) && ts >= in_order_from {
            return Verdict::Stored;
        }
        let there = series.and_then(|series| series.samples.get(&ts));
        if window == 0 && ts >= in_order_from && there == Some(&bits) {
            return Verdict::Duplicate;
        }
        let is_ahead = newest.is_some_and(|newest| newest > now.saturating_add(10_000));
        if window > 0 && ts >= behind(window) || is_ahead && ts >= in_order_from {
            return match there {
                Some(&found) => same_time(found),
                None => Verdict::Stored,
            };
        }
        Verdict::Rejected(match (window > 0, ts < in_order_from) {
            (true, _) => RejectReason::TooOld,
            (false, true) => RejectReason::OutOfBounds,
            (false, false) => RejectReason::OutOfOrder,
        })
    }

    fn take(&mut self, labels: &LabelSet, ts: i64, bits: u64, bounds: Bounds) -> Verdict {
        let verdict = self.judge(labels, ts, bits, bounds);
        if matches!(verdict, Verdict::Stored) {
            let series = self.series.get_mut(labels).unwrap();
            series.samples.insert(ts, bits);
            series.newest = series.newest.max((ts, bits));
            self.max_ts = self.max_ts.max(Some(ts));
        }
        verdict
    }

    fn seal_floor(&mut self, until: i64) {
        if self.exists {
            self.floor = self.floor.max(until);
        }
    }

    fn drop_covered(&mut self, until: i64) {
        if !self.exists || until <= self.dropped {
            return;
        }
        self.dropped = until;
        self.floor = self.floor.max(until);
        self.series.retain(|_, series| series.newest.0 >= until);
        for series in self.series.values_mut() {
            series.samples.retain(|&ts, _| ts >= until);
        }
    }

    fn delete(&mut self, labels: &LabelSet, from: i64, to: i64) {
        if let Some(series) = self.series.get_mut(labels) {
            series.deleted.push((from, to.min(series.newest.0)));
        }
    }

    fn dump(&self) -> Vec<(LabelSet, Vec<(i64, u64)>)> {
        let visible = |series: &ModelSeries| {
            let hidden = |ts: i64| series.deleted.iter().any(|&(from, to)| from <= ts && ts <= to);
            series.samples.iter().map(|(&ts, &bits)| (ts, bits)).filter(|&(ts, _)| !hidden(ts)).collect()
        };
        self.series.iter().map(|(labels, series)| (labels.clone(), visible(series))).collect()
    }
}

/// A partition together with its command log.
struct Bench {
    dirs: Vec<TempDir>,
    partition: Partition,
    model: Model,
    /// The last reference returned for each series, which may be stale.
    references: BTreeMap<usize, SeriesRef>,
    log: Vec<(Vec<u8>, Vec<u8>)>,
    checkpoint_at: usize,
}

impl Bench {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let partition = open(dir.path()).partition;
        Self {
            dirs: vec![dir],
            partition,
            model: Model::new(),
            references: BTreeMap::new(),
            log: Vec::new(),
            checkpoint_at: 0,
        }
    }

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let response = self.partition.apply(command);
        self.log.push((command.to_vec(), response.clone()));
        response
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Append { window_ms, time_ms, samples } => {
                let bits = |v: u8| if v < 3 { f64::from(v).to_bits() } else { histogram_bits(u32::from(v)) };
                let samples: Vec<_> = samples.into_iter().map(|(s, ts, v)| (s, ts, bits(v))).collect();
                self.append(window_ms, time_ms, &samples);
            }
            Op::Run { series, from, count, kind } => {
                let samples: Vec<_> = (0..count).map(|i| (series, from + i * 30_000, kind.bits(i))).collect();
                self.append(HOUR_MS, None, &samples);
            }
            Op::OutOfOrderRun { series, from, count, kind } => {
                let samples: Vec<_> = (0..count).rev().map(|i| (series, from + i * 30_000, kind.bits(i))).collect();
                self.append(2 * HOUR_MS, None, &samples);
            }
            Op::Seal(until) => {
                self.apply(&seal_floor(&tenant(), until));
                self.model.seal_floor(until);
            }
            Op::Drop(until) => {
                self.apply(&drop_covered(&tenant(), until));
                self.model.drop_covered(until);
            }
            Op::Delete { series, from, to } => {
                let matchers = [Matcher::equal("i", series.to_string())];
                self.apply(&delete_series(&tenant(), &matchers, TimeRange::new(from, to)).unwrap());
                self.model.delete(&labels(series), from, to);
            }
            Op::Flush => self.partition.flush().unwrap(),
            Op::Checkpoint => {
                self.partition.checkpoint(&self.log.len().to_le_bytes()).unwrap();
                self.checkpoint_at = self.log.len();
            }
            Op::Reopen => self.reopen(),
            Op::Move => self.move_to_other_directory(),
        }
    }

    /// Appends known samples first and then fresh ones, which is the order in which a record is applied.
    fn append(&mut self, window_ms: i64, time_ms: Option<i64>, samples: &[(usize, i64, u64)]) {
        let (known, fresh): (Vec<_>, Vec<_>) =
            samples.iter().partition(|(series, ..)| self.references.contains_key(series));
        let mut builder = AppendRecordBuilder::new(tenant(), limits(window_ms));
        builder.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
        time_ms.into_iter().for_each(|now_ms| builder.set_time(RecordTime::of(now_ms, now_ms)));
        let start = |series, ts| Some(start_of(series, ts)).filter(|start| *start != 0);
        for &&(series, ts, bits) in &known {
            match histogram_of(bits) {
                Some(histogram) => builder.push_known_histogram(self.references[&series], ts, &histogram),
                None => builder.push_known(self.references[&series], ts, f64::from_bits(bits)),
            }
            start(series, ts).into_iter().for_each(|start| builder.start_known(start));
        }
        for &&(series, ts, bits) in &fresh {
            match histogram_of(bits) {
                Some(histogram) => builder.push_fresh_histogram(&labels(series), ts, &histogram),
                None => builder.push_fresh(&labels(series), ts, f64::from_bits(bits)),
            }
            start(series, ts).into_iter().for_each(|start| builder.start_fresh(start));
        }
        let response = AppendResponse::decode(&self.apply(&builder.finish())).unwrap();
        self.model.exists = true;
        let bounds = (self.model.max_ts, window_ms, time_ms);
        let mut expected = AppendResponse { fresh: response.fresh.clone(), ..AppendResponse::default() };
        for (at, &&(series, ts, bits)) in known.iter().enumerate() {
            let reference = self.references[&series];
            if self.model.series.get(&labels(series)).is_none_or(|found| found.reference != reference) {
                expected.unknown_refs.push(at as u32);
                continue;
            }
            let verdict = self.model.take(&labels(series), ts, bits, bounds);
            note(verdict, SamplePosition::Known(at), &mut expected);
        }
        assert_eq!(response.fresh.len(), fresh.len());
        for (at, &&(series, ts, bits)) in fresh.iter().enumerate() {
            let labels = labels(series);
            self.create(
                &labels,
                matches!(self.model.judge(&labels, ts, bits, bounds), Verdict::Stored),
                response.fresh[at],
            );
            assert_eq!(response.fresh[at], self.model.series.get(&labels).map(|series| series.reference));
            self.references.extend(response.fresh[at].map(|reference| (series, reference)));
            let verdict = self.model.take(&labels, ts, bits, bounds);
            note(verdict, SamplePosition::Fresh(at), &mut expected);
        }
        assert_eq!(response, expected);
        for at in &expected.unknown_refs {
            self.references.remove(&known[*at as usize].0);
        }
    }

    /// Creates a series in the model when its first sample is stored.
    fn create(&mut self, labels: &LabelSet, stored: bool, reference: Option<SeriesRef>) {
        if stored && !self.model.series.contains_key(labels) {
            let reference = reference.expect("a stored sample's series has a reference");
            assert!(self.model.references_seen.insert(reference), "{reference:?} was used before");
            let series =
                ModelSeries { reference, newest: (i64::MIN, 0), samples: BTreeMap::new(), deleted: Vec::new() };
            self.model.series.insert(labels.clone(), series);
        }
    }

    /// Reopens the partition as after `kill -9`: loads the newest checkpoint and replays the later commands.
    fn reopen(&mut self) {
        let opened = open(self.dirs.last().unwrap().path());
        assert_eq!(opened.quarantined, []);
        let expected = (self.checkpoint_at > 0).then(|| Bytes::copy_from_slice(&self.checkpoint_at.to_le_bytes()));
        assert_eq!(opened.raft_state.filter(|_| self.checkpoint_at > 0), expected);
        self.partition = opened.partition;
        for (command, response) in &self.log[self.checkpoint_at..] {
            assert_eq!(&self.partition.apply(command), response, "replay answers as the first time");
        }
    }

    fn move_to_other_directory(&mut self) {
        let exported = self.partition.export_checkpoint();
        let dir = TempDir::new().unwrap();
        let other = open(dir.path()).partition;
        append_run(&other, 99, 0, 300);
        other.checkpoint(b"to be replaced").unwrap();
        other.install_checkpoint(&exported, &self.log.len().to_le_bytes()).unwrap();
        self.checkpoint_at = self.log.len();
        self.dirs.push(dir);
        self.partition = other;
    }

    fn check(&self) {
        let expected = self.model.dump();
        assert_eq!(dump(&self.partition), expected);
        let start_timestamps = expected.into_iter().map(|(labels, samples)| {
            let series = labels.get_or_empty("i").parse().unwrap();
            (labels, samples.iter().map(|(ts, _)| (*ts, start_of(series, *ts))).collect())
        });
        assert_eq!(dump_start_timestamps(&self.partition), start_timestamps.collect::<Vec<_>>());
        let extent = self.partition.extent(&tenant());
        assert_eq!(extent.map_or(0, |extent| extent.series), self.model.series.len());
        assert_eq!(extent.and_then(|extent| extent.max_ts), self.model.max_ts);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn responses_and_reads_match_the_model(ops in prop::collection::vec(ops(), 1..40)) {
        let mut bench = Bench::new();
        for op in ops {
            bench.run(op);
            bench.check();
        }
        bench.reopen();
        bench.check();
    }

    #[test]
    fn commands_between_the_steps_of_a_checkpoint_do_not_change_it(
        before in prop::collection::vec(ops(), 1..20),
        during in prop::collection::vec((ops(), 0..3_usize), 1..10),
    ) {
        let mut bench = Bench::new();
        before.into_iter().for_each(|op| bench.run(op));
        let capture = bench.partition.begin_checkpoint(b"").unwrap().heads;
        let expected = checkpoint::encode(&bench.partition.state.read(), b"");
        for (op, series) in during {
            bench.run(op);
            capture.advance(series);
        }
        prop_assert_eq!(capture.encode().0, expected);
        bench.check();
    }
}
