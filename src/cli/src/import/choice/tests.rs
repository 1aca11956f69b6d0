use std::ops::Range;

use pharos_model::Sample;

use super::*;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const COUNTER: Member = Member { is_declared_counter: true, tail: None };
const GAUGE: Member = Member { is_declared_counter: false, tail: None };

/// Returns one sample in each of these minutes. The value is a function of the time in seconds.
fn track(minutes: &[Range<i64>], second: i64, value: impl Fn(f64) -> f64) -> Track {
    let times = minutes.iter().cloned().flatten().map(|minute| minute * MINUTE_MS + second * 1000);
    Track { samples: times.map(|ts| Sample { ts, value: value(ts as f64 / 1000.0) }).collect(), ..Track::default() }
}

fn whole(end: i64, second: i64, value: impl Fn(f64) -> f64) -> Track {
    track(&[0..0, 0..end], second, value)
}

fn raw(id: u64, tracks: impl Into<Vec<Track>>) -> Replica {
    Replica { id, resolution_ms: 0, tracks: tracks.into() }
}

fn hourly(id: u64, track: &Track) -> Replica {
    Replica {
        id,
        resolution_ms: HOUR_MS,
        tracks: vec![Track { windows: track.windows_at(HOUR_MS), ..Track::default() }],
    }
}

fn chosen(members: &[Member], replicas: &[Replica]) -> Vec<Choice> {
    choose(members, replicas, &ALWAYS.into())
}

/// Returns the number of samples, markers or windows that the first member takes from each replica, and whether it has a hole.
fn counts(choice: &Choice, replicas: &[Replica]) -> (Vec<usize>, bool) {
    let count = |(replica, kept): (&Replica, &Spans)| replica.tracks[0].times().filter(|ts| kept.contains(*ts)).count();
    (replicas.iter().zip(&choice.kept).map(count).collect(), choice.left.iter().any(|left| !left.is_empty()))
}

fn check(member: Member, replicas: &[Replica]) -> (Vec<usize>, bool) {
    counts(&chosen(&[member], replicas)[0], replicas)
}

#[test]
fn a_hole_gets_one_sample_for_each_missed_scrape_whatever_the_offsets() {
    for first in (0..60).step_by(10) {
        for second in (0..60).step_by(5) {
            let holed = track(&[0..10, 11..20, 40..60], first, |time| time);
            let replicas = [raw(0, [holed]), raw(1, [whole(60, second, |time| time)])];
            assert_eq!(check(COUNTER, &replicas), (vec![39, 21], false), "{first} {second}");
        }
    }
}

#[test]
fn a_change_of_the_interval_is_no_hole() {
    let slowing = |second| {
        let mut track = whole(60, second, |_| 1.0);
        track.merge(&Track {
            samples: (0..2400).map(|at| Sample { ts: at * 1000, value: 1.0 }).collect(),
            ..Track::default()
        });
        track
    };
    let choices = chosen(&[GAUGE], &[raw(0, [slowing(7)]), raw(1, [slowing(37)])]);
    assert!(choices[0].kept[1].iter().all(|span| span.end_ms <= 41 * MINUTE_MS));
}

#[test]
fn receivers_of_one_sender_complete_each_other() {
    let irregular = |times: &[i64]| Track {
        samples: times.iter().map(|&ts| Sample { ts, value: 1.0 }).collect(),
        ..Track::default()
    };
    let replicas = [raw(0, [irregular(&[0, 9000, 20_000])]), raw(1, [irregular(&[0, 10, 9000, 20_000, 20_001])])];
    assert_eq!(check(GAUGE, &replicas), (vec![3, 2], false));
}

#[test]
fn a_staleness_marker_stays_only_where_no_replica_continues() {
    let holed = Track { markers: vec![10 * MINUTE_MS], ..track(&[0..10, 50..60], 0, |_| 1.0) };
    let continuing = whole(60, 20, |_| 1.0);
    assert_eq!(check(GAUGE, &[raw(0, [holed.clone()]), raw(1, [continuing])]).0, [20, 40]);
    let later = Track { markers: vec![30 * MINUTE_MS], ..track(&[0..0, 20..30], 0, |_| 1.0) };
    assert_eq!(check(GAUGE, &[raw(0, [holed]), raw(1, [later])]).0, [21, 11]);
}

#[test]
fn a_counter_switches_only_between_replicas_that_agree() {
    for member in [COUNTER, GAUGE] {
        for offset in [-5000.0, 0.0, 5000.0] {
            let holed = track(&[0..120, 300..360], 7, |time| 9000.0 + time);
            let other = whole(360, 31, |time| 9000.0 + time + offset);
            let agrees = offset == 0.0;
            let samples = [raw(0, [holed.clone()]), raw(1, [other.clone()])];
            assert_eq!(check(member, &samples), (vec![180, if agrees { 180 } else { 0 }], !agrees));
            for first in [raw(0, [holed.clone()]), hourly(0, &holed)] {
                let (counts, has_hole) = check(member, &[first, hourly(1, &other)]);
                assert_eq!((counts[1], has_hole), (if agrees { 3 } else { 0 }, !agrees));
            }
        }
    }
}

#[test]
fn a_reset_that_both_replicas_see_allows_a_switch() {
    for reset in (540..1300).step_by(10).map(f64::from) {
        let value = |time: f64| if time < reset { 1e6 + time } else { time - reset };
        let replicas = [raw(0, [track(&[0..10, 20..30], 7, value)]), raw(1, [whole(30, 44, value)])];
        assert_eq!(check(COUNTER, &replicas), (vec![20, 10], false), "{reset}");
    }
}

#[test]
fn the_restart_of_a_replica_that_counts_for_itself_leaves_a_hole() {
    let restarted = track(&[0..10, 20..30], 7, |time| if time < 600.0 { 9000.0 + time } else { time - 1200.0 });
    assert_eq!(
        check(COUNTER, &[raw(0, [restarted]), raw(1, [whole(30, 44, |time| 4000.0 + time)])]),
        (vec![20, 0], true)
    );
}

#[test]
fn a_gauge_switches_whatever_its_values() {
    let replicas = [raw(0, [track(&[0..10, 20..30], 7, f64::sin)]), raw(1, [whole(30, 44, |time| 50.0 + time.sin())])];
    assert_eq!(check(GAUGE, &replicas), (vec![20, 10], false));
}

#[test]
fn a_family_switches_and_stays_together() {
    let complete = whole(30, 7, |time| time);
    let holed = track(&[0..10, 20..30], 7, |time| time);
    let other = whole(30, 44, |time| time);
    let replicas = [raw(0, [complete, holed.clone()]), raw(1, [other.clone(), other.clone()])];
    assert_eq!(counts(&chosen(&[COUNTER; 2], &replicas)[0], &replicas), (vec![20, 10], false));

    let replicas = [raw(0, [holed.clone(), holed]), raw(1, [other, whole(30, 44, |time| time + 5000.0)])];
    assert_eq!(counts(&chosen(&[COUNTER; 2], &replicas)[0], &replicas), (vec![20, 0], true));
}

#[test]
fn a_counter_does_not_jump_between_slices() {
    let minutes = |id, range: Range<i64>, offset: f64| raw(id, [track(&[0..0, range], 7, |time| time + offset)]);
    let after = |replicas: &[Replica]| Member { tail: chosen(&[COUNTER], replicas)[0].tail, ..COUNTER };

    let member = after(&[minutes(1, 0..60, 5000.0)]);
    assert_eq!(check(member, &[minutes(0, 60..120, 0.0), minutes(1, 60..120, 5000.0)]), (vec![0, 60], false));
    assert_eq!(check(member, &[minutes(0, 60..120, 5000.0), minutes(1, 60..120, 5000.0)]), (vec![60, 0], false));
    assert_eq!(check(member, &[minutes(0, 60..120, 0.0)]), (vec![0], true));

    // After a long time, only the earlier disagreement shows that the step is a jump.
    for (offset, expected) in [(0.0, (vec![60], false)), (5000.0, (vec![0], true))] {
        let member = after(&[minutes(0, 0..60, 0.0), minutes(1, 0..60, offset)]);
        assert_eq!(check(member, &[minutes(1, 600..660, offset)]), expected);
    }
}

#[test]
fn blocks_of_one_replica_contradict_each_other_only_with_other_values() {
    let counter = whole(60, 7, |time| time);
    assert!(!counter.contradicts(&counter) && !counter.contradicts(&whole(60, 30, |time| time)));
    assert!(counter.contradicts(&whole(60, 7, |time| time + 1.0)));
    assert!(counter.contradicts(&whole(60, 30, |time| time + 5000.0)));
}
