use super::*;
use crate::inputs::of_expression;

fn outage(from: i64, to: i64) -> Gap {
    Gap::closed(Cause::Outage, from * 1000, to * 1000)
}

fn input(expression: &str) -> Input {
    of_expression(expression).unwrap().remove(0)
}

#[test]
fn all_resolutions_wait_for_as_long_as_a_gap_lasted_up_to_a_bound() {
    for (to, last) in [(101, 102), (130, 160), (700, 820)] {
        assert_eq!((to..1000).rfind(|second| outage(100, to).holds_all_resolutions(second * 1000)), Some(last));
    }
}

#[test]
fn only_an_outage_that_has_relapsed_has_a_part_before_its_last_loss() {
    let open = Gap { is_open: true, ..outage(100, 300) };
    assert_eq!(open.clone().without_loss_since(105_000), None);
    assert_eq!(open.without_loss_since(250_000), Some(outage(100, 250)));
    assert_eq!(outage(100, 200).without_loss_since(250_000), Some(outage(100, 200)));
}

#[test]
fn a_thin_range_holds_back_a_page_only_if_too_few_samples_can_cause_it() {
    use Effect::{HoldsAll, HoldsEnd};
    // Each case has the effect half a minute after the outage, and the last second with any effect.
    for (expression, effect, last) in [
        ("x == 0", None, None),
        ("absent_over_time(x[2m])", None, None),
        ("sum(rate(x[2m])) > 7", Some(HoldsEnd), Some(252)),
        ("rate(x[2m]) / rate(y[2m]) < 0.9", Some(HoldsEnd), Some(252)),
        ("histogram_quantile(0.5, rate(x[2m])) < 1", Some(HoldsEnd), Some(252)),
        ("rate(x[2m]) < 7", Some(HoldsAll), Some(252)),
        ("7 > rate(x[2m])", Some(HoldsAll), Some(252)),
        ("1 - avg(rate(x[2m])) > 0.9", Some(HoldsAll), Some(252)),
        ("count_over_time(x[10m]) < 30", Some(HoldsAll), Some(430)),
        ("rate(x[1h]) < 7", None, None),
        ("count_over_time(x[1h]) < 30", None, None),
    ] {
        let effect_at = |second: i64| outage(0, 130).effect_on_window(&input(expression), second * 1000);
        assert_eq!((effect_at(160), (130..5000).rfind(|at| effect_at(*at).is_some())), (effect, last), "{expression}");
    }
}

#[test]
fn a_series_is_current_once_it_has_resumed_or_if_it_never_stopped() {
    let open = Gap { is_open: true, ..outage(100, 300) };
    for (gap, expression, newest, expected) in [
        (outage(100, 230), "x == 0", 95, Some(Effect::HoldsAll)),
        (outage(100, 230), "rate(x[5m]) > 1", 95, Some(Effect::HoldsEnd)),
        // The target was scraped in the moment in which the gap began.
        (outage(250, 280), "x == 0", 252, Some(Effect::HoldsAll)),
        // The sender is still catching up.
        (outage(100, 230), "x == 0", 200, Some(Effect::HoldsAll)),
        // The sender has caught up, and then fallen silent by itself.
        (outage(100, 230), "absent_over_time(x[45s])", 231, None),
        // The target was last scraped in a moment of contact.
        (outage(200, 290), "x == 0", 250, None),
        (Gap { last_onset_ms: Some(250_000), ..outage(200, 290) }, "x == 0", 250, Some(Effect::HoldsAll)),
        (open.clone(), "x == 0", 250, None),
        // The sender has got a part of one batch through.
        (open, "absent_over_time(x[45s])", 250, Some(Effect::HoldsAll)),
    ] {
        assert_eq!(gap.effect_of_series(&input(expression), newest * 1000, 300_000), expected, "{expression} {newest}");
    }
}

#[test]
fn an_open_gap_tells_a_series_that_has_just_resumed_from_one_that_went_on() {
    let gap = Gap { is_open: true, ..outage(100, 300) };
    let counted = input("count_over_time(x[1m]) < 3");
    let midway_ms = gap.midway_lookup(&counted, 300_000).unwrap().end_ms;
    assert_eq!(
        [99_000, 255_000].map(|newest| gap.effect_of_series(&counted, newest, midway_ms).is_some()),
        [true, false]
    );
    assert_eq!(gap.midway_lookup(&input("count_over_time(x[1h]) < 3"), 300_000), None);
}

#[test]
fn failed_scrapes_concern_their_target_for_a_bounded_time() {
    let cause = Cause::FailedScrapes { tenant: String::new(), job: "a".to_owned(), instance: "1".to_owned() };
    let open = Gap { cause, is_open: true, ..outage(0, 1000) };
    let is_read = |gap: &Gap, expression: &str, at: i64| gap.failed_target(&input(expression), at * 1000).is_some();
    assert_eq!([300, 301].map(|at| is_read(&open, "up == 0", at)), [true, false]);
    assert!(!is_read(&open, "up{job='b'} == 0", 10) && !open.holds_all_resolutions(0));

    let closed = Gap { to_ms: 60_000, is_open: false, ..open };
    assert_eq!(["up == 0", "rate(x[2m]) < 1"].map(|expression| is_read(&closed, expression, 70)), [false, true]);
}

#[test]
fn writes_that_keep_failing_hold_new_alerts_for_a_bounded_time() {
    let failing = Gap { cause: Cause::FailedWrites, is_open: true, ..outage(0, 1000) };
    assert_eq!([300, 301].map(|at| failing.lookup(&input("sum(x) < 3"), at * 1000).is_some()), [true, false]);
    assert!(failing.holds_all_resolutions(1_000_000));
}

#[test]
fn only_an_earlier_outage_uses_up_the_hold_of_a_thin_range() {
    let is_used_up = |gap: Gap, at: i64| gap.has_used_up_hold(&input("rate(x[2m]) < 7"), at * 1000);
    assert!(!is_used_up(outage(0, 1000), 1010));
    assert_eq!([390, 410, 600].map(|at| is_used_up(outage(0, 100), at)), [false, true, false]);
}

#[test]
fn targets_that_fail_in_turn_share_one_bound() {
    let failure = |number: i64| {
        let cause = Cause::FailedScrapes { tenant: String::new(), job: "a".to_owned(), instance: number.to_string() };
        Gap { cause, ..outage(number * 200, number * 200 + 40) }
    };
    let gaps: Vec<Gap> = (0..20).map(failure).collect();
    let is_used_up =
        |expression: &str, at: i64| gaps.iter().any(|gap| gap.has_used_up_hold(&input(expression), at * 1000));

    assert_eq!((0..400).map(|at| at * 10).rfind(|at| !is_used_up("sum(rate(x[5m])) < 1", *at)), Some(300));
    assert!(!is_used_up("up{job='b'} == 0", 1000));
}
