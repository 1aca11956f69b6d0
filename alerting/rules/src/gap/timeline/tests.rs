use super::ClusterState::{Leaderless, NoQuorum, Working};
use super::*;

fn state(lacks_quorum: bool) -> ClusterState {
    if lacks_quorum { NoQuorum } else { Working }
}

/// Returns the seconds in which an outage is reported.
fn reported(lacks_quorum: impl Fn(i64) -> bool) -> Vec<i64> {
    let mut timeline = Timeline::default();
    let is_reported = |second: &i64| {
        timeline.observe(state(lacks_quorum(*second)), false, second * 1000);
        timeline.is_quorum_lost()
    };
    (0..300).filter(is_reported).collect()
}

/// Returns the seconds in which failures are explained, each with the second from which on they are.
fn explained(is_running: impl Fn(&i64) -> bool, lacks_quorum: impl Fn(i64) -> bool) -> Vec<(i64, i64)> {
    let mut timeline = Timeline::default();
    let mut checked_ms = 0;
    let observe = |second: i64| {
        let now = second * 1000;
        timeline.observe(state(lacks_quorum(second)), false, now);
        let since_ms = timeline.explains_failures_since(std::mem::replace(&mut checked_ms, now), now)?;
        Some((second, since_ms / 1000))
    };
    (0..300).step_by(2).filter(is_running).filter_map(observe).collect()
}

#[test]
fn an_outage_is_reported_from_twenty_seconds_on_until_it_has_really_ended() {
    assert_eq!(reported(|second| (100..200).contains(&second)), Vec::from_iter(120..209));
}

#[test]
fn a_crash_loop_is_an_outage_and_separate_short_losses_are_not() {
    assert_eq!(reported(|second| second % 8 < 2), Vec::from_iter(32..300));
    assert_eq!(reported(|second| second % 60 < 15), Vec::<i64>::new());
}

#[test]
fn a_loss_of_the_quorum_or_a_pause_explains_the_failures_in_it_once() {
    assert_eq!(explained(|_| true, |second| (100..112).contains(&second)), [(120, 95)]);
    assert_eq!(explained(|second| !(100..110).contains(second), |_| false), [(120, 95)]);
}

#[test]
fn nothing_is_explained_without_a_disturbance_or_before_its_end() {
    assert!(explained(|_| true, |_| false).is_empty());
    assert!(explained(|second| second % 12 < 4, |_| false).is_empty());
}

#[test]
fn a_short_pause_may_have_been_an_outage_only_while_another_node_is_missing() {
    for (is_node_missing, expected) in [(false, Some(0)), (true, None)] {
        let mut timeline = Timeline::default();
        timeline.observe(Working, is_node_missing, 0);
        assert_eq!(timeline.led_for_ms(10_000), expected);
    }
}

#[test]
fn a_suspended_node_does_not_vouch_for_the_time_that_it_has_missed() {
    let mut timeline = Timeline::default();
    for (now, before, after) in [(0, None, 0), (1000, Some(0), 1000), (60_000, None, 0)] {
        assert_eq!(timeline.led_for_ms(now), before);
        assert_eq!(timeline.has_woken_since(1000, now), now == 60_000);
        timeline.observe(Working, false, now);
        assert_eq!(timeline.led_for_ms(now), Some(after));
    }
    assert_eq!([1000, 60_000].map(|at| timeline.has_woken_since(at, 61_000)), [true, false]);
}

#[test]
fn leaders_are_overdue_only_after_a_long_time_with_a_quorum() {
    let mut timeline = Timeline::default();
    let is_overdue = |second: &i64| {
        timeline.observe(if *second < 100 { NoQuorum } else { Leaderless }, false, second * 1000);
        timeline.are_leaders_overdue(second * 1000)
    };
    assert_eq!((0..200).find(is_overdue), Some(130));
}
