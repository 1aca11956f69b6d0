use std::ops::Range;

use super::*;

/// Returns the tracker of a node that runs in the seconds `running`, and sees the cluster work if `works` says so.
fn observed(mut tracker: GapTracker, running: Range<i64>, works: impl Fn(i64) -> bool) -> GapTracker {
    running.for_each(|second| tracker.observe(state(works(second)), false, second * 1000));
    tracker
}

fn state(works: bool) -> ClusterState {
    if works { ClusterState::Working } else { ClusterState::NoQuorum }
}

fn started_with_samples_until(second: i64) -> GapTracker {
    GapTracker::restored(Vec::new(), Some(second * 1000))
}

/// Returns the lasting gaps, in seconds.
fn lasting(tracker: &GapTracker, second: i64) -> Vec<(i64, i64)> {
    let gaps = tracker.gaps(second * 1000, false).into_iter().filter(Gap::is_lasting);
    gaps.map(|gap| (gap.from_ms / 1000, gap.to_ms / 1000)).collect()
}

#[test]
fn a_node_that_was_down_or_cut_off_has_no_gap_if_a_peer_saw_the_cluster_work() {
    let peer = observed(GapTracker::default(), 0..300, |_| true).shared(299_000);
    let restarted = observed(started_with_samples_until(100), 290..300, |_| true);
    let cut_off = observed(GapTracker::default(), 0..300, |second| !(101..290).contains(&second));
    for mut tracker in [restarted, cut_off] {
        assert_eq!(lasting(&tracker, 299), [(100, 290)]);
        tracker.merge(&peer, 299_000);
        assert_eq!(tracker.gaps(299_000, false), []);
    }
}

#[test]
fn a_rolling_restart_holds_nothing_even_for_a_moment() {
    let mut restarted = started_with_samples_until(100);
    for second in [300, 302, 304] {
        restarted.observe(state(second > 300), false, second * 1000);
        let peer = observed(GapTracker::default(), 0..second - 1, |_| true);
        restarted.merge(&peer.shared((second - 2) * 1000), second * 1000);
        assert_eq!(restarted.gaps(second * 1000, false), [], "{second}");
    }
}

#[test]
fn a_returning_node_learns_the_outage_and_passes_it_on() {
    let survivor = observed(GapTracker::default(), 0..300, |second| !(101..230).contains(&second));
    let mut returned = observed(started_with_samples_until(20), 229..300, |second| second > 230);
    returned.merge(&survivor.shared(299_000), 299_000);
    let mut restarted = observed(started_with_samples_until(295), 299..300, |_| true);
    restarted.merge(&returned.shared(299_000), 299_000);
    assert_eq!([&returned, &restarted].map(|tracker| lasting(tracker, 299)), [[(100, 230)]; 2]);
}

#[test]
fn a_crash_loop_is_one_outage_however_long_it_lasts() {
    let tracker = observed(GapTracker::default(), 0..7_200, |second| second <= 100 || second % 7 < 2);
    assert_eq!(lasting(&tracker, 7_199), [(100, 7_199)]);
    assert!(tracker.is_in_outage(7_199_000));
    assert_eq!(tracker.working.len(), PERIODS_MAX);
}

#[test]
fn a_moment_of_contact_ends_an_outage_neither_for_the_survivor_nor_for_a_new_process() {
    let works = |second| second <= 100 || second % 10 < 6 || second >= 300;
    let mut survivor = observed(GapTracker::default(), 0..150, works);
    for second in 150..340 {
        let now = second * 1000;
        survivor.observe(state(works(second)), false, now);
        let mut started = started_with_samples_until(100);
        started.merge(&survivor.shared(now), now);
        assert_eq!([survivor.is_in_outage(now), started.is_in_outage(now)], [second < 330; 2], "{second}");
    }
}

#[test]
fn a_single_loss_is_over_after_ten_seconds_with_a_quorum() {
    let tracker = observed(GapTracker::default(), 0..205, |second| !(101..200).contains(&second));
    assert_eq!([209_000, 210_000].map(|now| tracker.is_in_outage(now)), [true, false]);
}

#[test]
fn an_outage_knows_its_last_lasting_onset() {
    let relapse = |works: fn(i64) -> bool| {
        let tracker = observed(GapTracker::default(), 0..200, works);
        let [outage] = tracker.gaps(199_000, false).try_into().unwrap();
        outage.last_onset_ms.map(|onset_ms| (onset_ms / 1000, outage.to_ms / 1000))
    };
    assert_eq!(relapse(|second| !matches!(second, 101..140 | 151..190)), Some((150, 190)));
    assert_eq!(relapse(|second| !matches!(second, 101..140 | 151..180 | 183..190)), Some((150, 190)));
    assert_eq!(relapse(|second| !matches!(second, 101..140 | 151..160)), None);
    assert_eq!(relapse(|second| !(101..190).contains(&second)), None);
}

#[test]
fn elections_are_no_lasting_gap_and_old_gaps_are_forgotten() {
    let tracker = observed(GapTracker::default(), 0..300, |second| !matches!(second, 100..104 | 125..129));
    assert_eq!(lasting(&tracker, 299), []);
    let tracker = observed(tracker, 300..2_000, |second| !(400..500).contains(&second));
    assert_eq!((tracker.gaps(1_999_000, false), tracker.working.len()), (Vec::new(), 1));
}

#[test]
fn a_suspended_process_has_a_gap_before_it_notices() {
    let tracker = observed(GapTracker::default(), 0..100, |_| true);
    assert_eq!(lasting(&tracker, 200), [(99, 200)]);
    assert_eq!(lasting(&observed(tracker, 200..210, |_| true), 209), [(99, 200)]);
}

#[test]
fn short_pauses_are_an_outage_only_while_another_node_is_missing() {
    for (is_node_missing, expected) in [(false, vec![]), (true, vec![(99, 190)])] {
        let mut tracker = GapTracker::default();
        for second in (0..200).filter(|second| *second < 100 || second % 20 >= 10) {
            tracker.observe(ClusterState::Working, is_node_missing, second * 1000);
        }
        assert_eq!(lasting(&tracker, 199), expected);
    }
}

#[test]
fn gaps_survive_a_restart_of_all_nodes() {
    let works = |second| !(101..200).contains(&second);
    for (stopped_at, expected) in [(150, (100, 305)), (300, (100, 200))] {
        let saved = observed(GapTracker::default(), 0..stopped_at, works).to_save((stopped_at - 1) * 1000);
        let tracker = observed(GapTracker::restored(saved, Some(stopped_at * 1000)), 305..310, |_| true);
        assert_eq!(lasting(&tracker, 309), [expected]);
    }
}

#[test]
fn an_open_starvation_survives_a_restart_of_all_nodes() {
    let [tenant, job, instance] = ["t", "j", "i"].map(String::from);
    let target = StarvedTarget { tenant, job, instance, since_ms: 100_000, until_ms: None, heard_ms: None };
    let mut tracker = GapTracker::default();
    tracker.record_starved(&[target], 200_000);

    let restarted = GapTracker::restored(tracker.to_save(200_000), Some(200_000));
    assert_eq!(restarted.gaps(210_000, false), tracker.gaps(210_000, false));
    assert!(restarted.gaps(210_000, false)[0].is_open);
}

#[test]
fn a_wrong_clock_neither_hides_an_outage_nor_invents_one() {
    let mut tracker = observed(GapTracker::default(), 0..300, |second| second <= 100);
    tracker.merge(&observed(GapTracker::default(), 0..700, |_| true).shared(699_000), 299_000);
    assert_eq!(lasting(&tracker, 299), [(100, 299)]);

    let set_back = observed(observed(GapTracker::default(), 500..600, |_| true), 100..700, |_| true);
    assert_eq!(set_back.gaps(699_000, false), []);
}

#[test]
fn a_failure_is_open_while_it_is_reported() {
    let mut tracker = observed(GapTracker::default(), 0..1, |_| true);
    [30_000, 32_000].into_iter().for_each(|now| tracker.record_failure(Cause::FailedWrites, now - 20_000, now));
    let mut peer = GapTracker::default();
    peer.merge(&tracker.shared(32_000), 32_000);
    for (now, is_open) in [(34_000, true), (40_000, false)] {
        let failed: Vec<_> = peer.gaps(now, false).into_iter().filter(|gap| gap.cause == Cause::FailedWrites).collect();
        assert_eq!(failed, [Gap { is_open, ..Gap::closed(Cause::FailedWrites, 10_000, 32_000) }]);
    }
}

#[test]
fn a_peer_learns_of_delayed_pushes_for_their_tenant_and_a_restart_keeps_their_start() {
    let mut tracker = GapTracker::default();
    tracker.record_delays([Delay { tenant: Some("a".to_owned()), from_ms: 10_000, to_ms: 40_000 }], 41_000);
    let mut peer = observed(GapTracker::default(), 0..43, |_| true);
    peer.merge(&tracker.shared(42_000), 42_000);

    let [gap] = &peer.gaps(42_000, false)[..] else { panic!("there must be one gap") };
    assert_eq!((gap.from_ms, gap.to_ms, gap.is_open), (10_000, 40_000, true));
    assert_eq!(["a", "b"].map(|tenant| gap.cause.concerns(tenant)), [true, false]);
    let restarted = GapTracker::restored(peer.to_save(42_000), Some(40_000));
    assert_eq!(restarted.gaps(42_000, false), peer.gaps(42_000, false));
}
