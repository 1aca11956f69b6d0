use super::*;
use crate::replay::Request;
use crate::replay::test_history::{MINUTE_MS, TestHistory, group};

/// Returns the incomplete minutes of the rules `a`, `b` and so on, in a job for the minutes 100 to 200 that resumes at
/// `resumed`. The minutes 120 to 130 are downsampled, and the metric `short` has expired up to minute 90.
fn incomplete(query_offset: &str, resumed: i64, expressions: &[&str]) -> String {
    let rules = ('a'..).zip(expressions).map(|(name, expression)| format!("{{record: {name}, expr: '{expression}'}}"));
    let settings = format!("query_offset: {query_offset}, rules: [{}]", Vec::from_iter(rules).join(","));
    let range = TimeRange::new(resumed * MINUTE_MS, 200 * MINUTE_MS);
    let request = Request { groups: vec![group("f", &settings)], other_groups: Vec::new(), range, overlap_ms: 0 };
    let plan = Plan::new(&request, |_, _| true, &TestHistory::default()).unwrap();

    let of_all_series = &[Gap { kind: GapKind::Downsampled, range: TimeRange::new(120 * MINUTE_MS, 130 * MINUTE_MS) }];
    let expired = Gap { kind: GapKind::Expired, range: TimeRange::new(TimestampMs::MIN, 90 * MINUTE_MS) };
    let of_selector = &|matchers: &[Matcher]| Vec::from_iter(matchers[0].matches("short").then_some(expired));
    let slots = IncompleteSlots::from_inputs(&plan, &Gaps { of_all_series, of_selector }, 100 * MINUTE_MS);
    let periods = slots.with_unreadable_outputs(&plan, of_all_series).periods(&plan, range);

    let describe = |IncompletePeriod { rule, kind, slots, evaluations }: IncompletePeriod| {
        let first = slots.start_ms / MINUTE_MS;
        let last = slots.end_ms / MINUTE_MS;
        assert_eq!(evaluations, (last - first + 1).unsigned_abs());
        format!("{} {kind:?} {first}-{last}", plan.rules[rule].rule().name())
    };
    Vec::from_iter(periods.into_iter().map(describe)).join(", ")
}

#[test]
fn a_slot_is_incomplete_while_its_window_or_its_result_touches_a_gap() {
    assert_eq!(incomplete("0s", 100, &["vector(1)"]), "a UnreadableOutput 119-131");
    assert_eq!(incomplete("0s", 100, &["m"]), "a UnreadableOutput 119-119, a Downsampled 120-134");
    assert_eq!(incomplete("2m", 100, &["m"]), "a UnreadableOutput 121-121, a Downsampled 122-136");
    assert_eq!(incomplete("0s", 100, &["m offset 30m"]), "a UnreadableOutput 119-131, a Downsampled 150-164");
    assert_eq!(incomplete("0s", 100, &["m offset -15m"]), "a Downsampled 105-119, a UnreadableOutput 120-131");
    assert_eq!(incomplete("0s", 100, &["m @ 7500"]), "a Downsampled 100-200");
    assert_eq!(incomplete("0s", 140, &["m @ 60"]), "");
}

#[test]
fn a_rule_inherits_the_gaps_of_the_rules_that_it_reads() {
    assert_eq!(incomplete("0s", 150, &["short", "a offset 60m"]), "b Expired 150-159, b Downsampled 180-199");
    assert_eq!(incomplete("0s", 150, &["b offset 60m", "short"]), "a Expired 150-159, a Downsampled 180-199");
}

#[test]
fn a_cycle_stays_incomplete_even_if_its_job_resumes() {
    assert_eq!(incomplete("0s", 100, &["a"]), "a UnreadableOutput 119-119, a Downsampled 120-200");
    assert_eq!(incomplete("0s", 150, &["b", "a"]), "a Downsampled 150-200, b Downsampled 150-200");
    assert_eq!(incomplete("0s", 100, &["a offset -10m"]), "a Downsampled 110-200");
}
