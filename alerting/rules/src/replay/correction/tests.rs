use std::cell::RefCell;
use std::collections::BTreeMap;

use pharos_model::clock::ManualClock;

use super::*;
use crate::configured_group::ConfiguredGroup;
use crate::replay::test_history::{MINUTE_MS, TestHistory, group};
use crate::replay::{Context, ForeignSeries, Gap, GapKind, Gaps, Replacing, Replay};

const FIRST_MS: i64 = 100 * MINUTE_MS;
const COPY: &str = "rules: [{record: r, expr: m}]";

/// Parses one character for each minute: a digit, `x` for a staleness marker, or `_` for no sample.
fn samples(text: &str, shift_ms: i64) -> Vec<(TimestampMs, Point)> {
    let sample = |(minute, symbol): (i64, char)| {
        let point = if symbol == 'x' { marker() } else { Point::Float(symbol.to_digit(10)?.into()) };
        Some((FIRST_MS + minute * MINUTE_MS + shift_ms, point))
    };
    (0..).zip(text.chars()).filter_map(sample).collect()
}

fn series(name: &str, mut samples: Vec<(TimestampMs, Point)>) -> OutputSeries {
    samples.sort_by_key(|(ts, _)| *ts);
    OutputSeries { labels: LabelSet::from_pairs([(METRIC_NAME, name)]), samples }
}

/// A job for the minutes 1 to 6.
#[derive(Default)]
struct Job {
    loaded: Vec<Arc<ConfiguredGroup>>,
    since_ms: TimestampMs,
    is_automatic: bool,
    gaps: Vec<Gap>,
    /// Samples of `r` at other times than its slots.
    off_slots: Vec<(TimestampMs, Point)>,
    foreign: Arc<ForeignSeries>,
    /// What the last run has kept, and the number of failures and the last error of each of its rules.
    kept: RefCell<Option<KeptReason>>,
    failures: RefCell<Vec<(u64, Option<String>)>>,
}

impl Job {
    fn plan(&self, keys: &str, history: &TestHistory) -> Plan {
        let range = TimeRange::new(FIRST_MS + MINUTE_MS, FIRST_MS + 60 * MINUTE_MS);
        let replacing = Replacing {
            groups: vec![group("f", keys)],
            loaded: self.loaded.clone(),
            range,
            end_ms: FIRST_MS + 6 * MINUTE_MS,
            missed_until_ms: None,
            begun_ms: range.start_ms,
            is_automatic: self.is_automatic,
            foreign: Arc::clone(&self.foreign),
        };
        Plan::for_replacing(&replacing, |_, _| self.since_ms, history).unwrap()
    }

    /// Returns the samples of `r` after the job, given the samples of `m` and `r` before it. The metric `n` is 9.
    async fn run(&self, keys: &str, input: &str, stored: &str) -> Vec<(TimestampMs, Point)> {
        let stored = [samples(stored, 0), self.off_slots.clone()].concat();
        let mut result = BTreeMap::from_iter(stored.iter().cloned());
        let history =
            TestHistory(vec![series("m", samples(input, 0)), series("n", samples("99999999", 0)), series("r", stored)]);
        let plan = self.plan(keys, &history);
        let gaps = Gaps { of_all_series: &self.gaps, of_selector: &|_| Vec::new() };
        let incomplete = IncompleteSlots::from_inputs(&plan, &gaps, plan.range.start_ms);
        let clock = ManualClock::default();
        let context =
            Context { history: &history, clock: &clock, external_labels: LabelSet::empty(), external_url: "".into() };

        let mut replay = Replay::new(&plan, context);
        let mut reasons = Vec::new();
        while let Some(slice) = replay.next_slice().await.unwrap() {
            for output in &slice.outputs {
                let mut corrector = Corrector::new(&plan, output, &slice.outputs, &incomplete);
                while let Some(Correction { added, changed, kept, .. }) = corrector.next_part(&history).await.unwrap() {
                    reasons.extend(kept.map(|kept| kept.reason));
                    for (ts, new) in changed.into_iter().flat_map(|series| series.samples) {
                        assert!(result.remove(&ts).is_some(), "{ts} is not stored");
                        result.extend(new.map(|new| (ts, new)));
                    }
                    for (ts, new) in added.into_iter().flat_map(|series| series.samples) {
                        assert_eq!(result.insert(ts, new), None, "{ts} is stored");
                    }
                }
            }
        }
        self.kept.replace(reasons.into_iter().min());
        self.failures.replace(replay.counts().map(|counts| (counts.failures, counts.last_error.clone())).collect());
        result.into_iter().collect()
    }

    async fn check(&self, keys: &str, input: &str, stored: &str, expected: &str) {
        let expected = series("r", [samples(expected, 0), self.off_slots.clone()].concat()).samples;
        assert_eq!(self.run(keys, input, stored).await, expected, "{input} over {stored}");
    }
}

#[tokio::test]
async fn the_slots_in_the_range_end_up_as_the_live_rule_would_have_left_them() {
    for (input, stored, expected) in [
        ("22222222", "11121111", "12222221"),
        ("22222222", "22x__222", "22222222"),
        ("22___222", "22111222", "22x__222"),
        ("________", "11111111", "1x_____1"),
        ("________", "__11x___", "____x___"),
        ("_22_____", "________", "_22x____"),
    ] {
        Job::default().check(COPY, input, stored, expected).await;
    }
}

#[tokio::test]
async fn a_repair_replaces_values_but_removes_no_sample() {
    let repair = Job { is_automatic: true, ..Job::default() };
    repair.check(COPY, "________", "11111111", "11111111").await;
    assert_eq!(repair.kept.take(), Some(KeptReason::Unconfirmed));
    repair.check(COPY, "22222222", "11121111", "12222221").await;
    assert_eq!(repair.kept.take(), None);
}

#[tokio::test]
async fn no_job_changes_a_series_that_another_server_may_have_written() {
    let names = || BTreeSet::from(["r".to_owned()]);
    for is_automatic in [true, false] {
        let job = |foreign: ForeignSeries| Job { is_automatic, foreign: Arc::new(foreign), ..Job::default() };
        let same = job(ForeignSeries { without_source: names(), ..ForeignSeries::default() });
        for (input, reason) in
            [("2222____", Some(KeptReason::Contested)), ("________", Some(KeptReason::Foreign)), ("11_11111", None)]
        {
            same.check(COPY, input, "11_11111", "11_11111").await;
            assert_eq!(same.kept.take(), reason, "{input}");
        }

        let other = ForeignSeries { source_label: "cluster".into(), with_source: names(), ..ForeignSeries::default() };
        job(other).check(COPY, "22222222", "11111111", "12222221").await;
        let named = ForeignSeries { selectors: vec![vec![Matcher::equal(METRIC_NAME, "r")]], ..Default::default() };
        job(named).check(COPY, "2222____", "11111111", "11111111").await;
    }
}

#[tokio::test]
async fn a_repair_skips_a_broken_rule_and_its_readers_and_corrects_the_others() {
    let rules = "rules: [{record: a, expr: huge}, {record: b, expr: a}, {record: c, expr: b}, \
                 {record: d, expr: invalid}, {record: r, expr: m}]";
    let repair = Job { is_automatic: true, ..Job::default() };
    repair.check(rules, "22222222", "11111111", "12222221").await;

    let failed = |count: u64, error: &str| (count, Some(error.to_owned()));
    let expected = [
        failed(6, "too many samples"),
        failed(10, "it reads a, which was not repaired"),
        failed(15, "it reads b, which was not repaired"),
        (0, None),
    ];
    assert_eq!(repair.failures.take(), expected);
}

#[tokio::test]
async fn history_at_other_timestamps_is_neither_changed_nor_doubled() {
    let job = Job { off_slots: samples("7777", 20_000), ..Job::default() };
    job.check(COPY, "22222222", "___111", "___2222").await;
    job.check(COPY, "________", "__1", "__1").await;
}

#[tokio::test]
async fn a_sample_behind_a_marker_stands_for_its_slot() {
    let job = Job { off_slots: samples("__1", MARKER_SHIFT_MS), ..Job::default() };
    let replaced = series("r", [samples("22x2222", 0), samples("__2", MARKER_SHIFT_MS)].concat()).samples;
    assert_eq!(job.run(COPY, "2222222", "22x2222").await, replaced);
    assert_eq!(job.run(COPY, "22", "22x").await, samples("22x", 0));
}

#[tokio::test]
async fn nothing_changes_where_the_input_is_incomplete_or_the_rule_was_another() {
    let lost = Gap { kind: GapKind::Lost, range: TimeRange::new(0, FIRST_MS - MINUTE_MS) };
    Job { gaps: vec![lost], ..Job::default() }.check(COPY, "22__2222", "1111111", "1111222").await;
    Job { since_ms: FIRST_MS + 4 * MINUTE_MS, ..Job::default() }.check(COPY, "22__2222", "1111111", "1111222").await;
}

#[tokio::test]
async fn a_sample_that_another_rule_may_have_written_is_not_removed() {
    let with = |file: &str, keys: &str| Job { loaded: vec![group(file, keys)], ..Job::default() };
    with("other", "rules: [{record: r, expr: n}]").check(COPY, "", "_11", "_11").await;
    with("f", "rules: [{record: r, expr: n}, {record: r, expr: m}]").check(COPY, "", "_11", "_11").await;
    with("other", "rules: [{record: r, expr: n, labels: {a: b}}]").check(COPY, "", "_11", "").await;
    with("other", "query_offset: 1s, rules: [{record: r, expr: n}]").check(COPY, "", "_11", "").await;
    with("f", "rules: [{record: r, expr: before_the_edit}]").check(COPY, "", "_11", "").await;

    let both = "rules: [{record: r, expr: m}, {record: r, expr: n}]";
    Job::default().check(both, "222", "1111111", "1229999").await;
}

#[test]
fn loaded_readers_are_planned_for_as_long_as_they_read_replaced_samples() {
    let readers = "rules: [{record: unrelated, expr: m}, {record: second, expr: first offset 10m}, \
                   {record: first, expr: r}, {record: far, expr: r offset 600m}, {alert: A, expr: r}]";
    let job = Job { loaded: vec![group("f", COPY), group("readers", readers)], ..Job::default() };
    let plan = job.plan(COPY, &TestHistory::default());

    let minutes = |ms: i64| (ms - FIRST_MS + MINUTE_MS / 2) / MINUTE_MS;
    let planned = plan.rules.iter().map(|it| (it.rule().name(), minutes(it.start_ms), minutes(it.end_ms)));
    assert_eq!(Vec::from_iter(planned), [("r", 1, 6), ("second", 1, 26), ("first", 1, 11), ("far", 1, 60)]);
}

#[test]
fn a_repair_plans_more_rules_than_a_file_may_have() {
    let rules: Vec<String> = (0..1001).map(|at| format!("{{record: r{at}, expr: m}}")).collect();
    let groups = vec![group("f", &format!("rules: [{}]", rules.join(",")))];
    let planned = |is_automatic: bool| {
        let range = TimeRange::new(FIRST_MS, FIRST_MS + MINUTE_MS);
        let loaded = groups.clone();
        let groups = groups.clone();
        let foreign = Arc::default();
        let replacing = Replacing {
            groups,
            loaded,
            range,
            end_ms: range.end_ms,
            missed_until_ms: None,
            begun_ms: FIRST_MS,
            is_automatic,
            foreign,
        };
        Plan::for_replacing(&replacing, |_, _| 0, &TestHistory::default()).map(|plan| plan.rules.len())
    };
    assert_eq!(planned(true), Ok(1001));
    assert!(planned(false).unwrap_err().contains("split the file"));
}

#[tokio::test]
async fn an_outage_is_skipped_while_a_range_reads_it_but_by_a_repair_only_while_it_lasts() {
    let outage =
        |length_ms: i64| vec![Gap { kind: GapKind::Outage, range: TimeRange::new(FIRST_MS, FIRST_MS + length_ms) }];
    Job { gaps: outage(MINUTE_MS), ..Job::default() }.check(COPY, "2222222", "1_11111", "1_11112").await;
    Job { gaps: outage(25_000), ..Job::default() }.check(COPY, "2222222", "1_11111", "1222222").await;
    let repair = Job { gaps: outage(MINUTE_MS), is_automatic: true, ..Job::default() };
    repair.check(COPY, "2222222", "1_11111", "1_22222").await;
}
