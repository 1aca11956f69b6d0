use pharos_model::clock::ManualClock;
use prometheus::Registry;

use super::*;

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
const BEGAN: i64 = 20_000 * DAY;

/// A node whose clock is compared with the clocks of other nodes.
struct Scene {
    /// The true time.
    truth: ManualClock,
    own: Arc<ManualClock>,
    clock: AgreedClock,
}

impl Scene {
    fn new() -> Self {
        let own = Arc::new(ManualClock::at(BEGAN));
        let metrics = ClockMetrics::register(&Registry::new()).unwrap();
        let clock = AgreedClock::new(Arc::clone(&own) as _, metrics);
        clock.begin(None);
        Self { truth: ManualClock::at(BEGAN), own, clock }
    }

    fn pass(&self, ms: i64) {
        let by = Duration::from_millis(ms.unsigned_abs());
        self.truth.advance(by);
        self.own.advance(by);
        self.clock.look();
    }

    /// Sets the local clock to an offset of `off_ms` from the true time.
    fn set(&self, off_ms: i64) {
        self.own.set_by(off_ms - (self.own.now_ms() - self.truth.now_ms()));
    }

    /// Polls other voters whose clocks have the given offsets, and returns the offset of this node's time.
    fn poll_peers(&self, others_off: &[Option<i64>]) -> i64 {
        self.observes(&others_off.iter().map(|off| off.map(|off| (off, 0))).collect::<Vec<_>>())
    }

    /// Polls other voters like [`Self::poll_peers`], but with separate offsets for each voter's clock and for its settled
    /// time.
    fn observes(&self, others_off: &[Option<(i64, i64)>]) -> i64 {
        let start_ms = self.truth.now_ms() - ms(self.own.monotonic());
        let shown = |&(off, settled_off): &(i64, i64)| OtherClock {
            start_ms: start_ms + off,
            settled_start_ms: Some(start_ms + settled_off),
        };
        let clocks = others_off.iter().flatten().map(shown).collect();
        self.clock.observe(&ClockResponses { polled: others_off.len(), own_votes: true, clocks });
        self.off()
    }

    fn off(&self) -> i64 {
        self.clock.now_ms() - self.truth.now_ms()
    }

    fn settled_off(&self) -> i64 {
        self.clock.settled_ms() - self.truth.now_ms()
    }
}

#[test]
fn a_node_whose_clock_is_a_day_off_goes_by_the_others_until_it_is_put_right() {
    for off in [DAY, -DAY] {
        let scene = Scene::new();
        scene.set(off);
        assert_eq!(scene.off(), off, "nobody was asked yet");
        assert_eq!(scene.poll_peers(&[Some(0), Some(3)]), 3);
        assert_eq!(scene.clock.ahead_ms(), Some(off - 3));
        assert_eq!(scene.clock.certainty(), Certainty::Agreed);
        scene.pass(HOUR);
        assert_eq!(scene.poll_peers(&[Some(40), Some(0)]), 3, "time does not tremble");
        scene.set(0);
        assert_eq!(scene.off(), 0, "at once, before others are asked again");
        assert_eq!(scene.poll_peers(&[Some(0), Some(3)]), 0);
        assert_eq!(scene.settled_off(), 0);
    }
}

#[test]
fn a_clock_that_is_set_wrong_is_not_followed_for_a_moment() {
    let scene = Scene::new();
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 0);
    scene.set(DAY);
    scene.pass(SECOND);
    assert_eq!(scene.off(), 0);
    assert_eq!(scene.poll_peers(&[Some(0), None]), 0, "the agreed time has a majority without the clock that was set");
    assert_eq!(scene.poll_peers(&[None, None]), 0);
    scene.pass(HOUR + SECOND);
    assert_eq!(scene.poll_peers(&[None, None]), DAY, "who hears nobody for long has its own clock only");
    assert_eq!(scene.clock.certainty(), Certainty::Unknown);
}

#[test]
fn when_most_clocks_are_set_the_time_is_another_one() {
    let scene = Scene::new();
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 0);
    assert_eq!(scene.poll_peers(&[Some(-HOUR), Some(-HOUR)]), -HOUR);
    assert_eq!(scene.clock.certainty(), Certainty::Disputed, "all were set back: samples of the future may be of now");
    scene.set(-HOUR);
    assert_eq!(scene.poll_peers(&[Some(-HOUR), Some(-HOUR)]), -HOUR);
    assert_eq!(scene.clock.ahead_ms(), Some(0));
}

#[test]
fn of_two_clocks_that_differ_each_node_goes_by_its_own() {
    let scene = Scene::new();
    scene.set(HOUR);
    assert_eq!(scene.poll_peers(&[Some(0)]), HOUR);
    assert_eq!(scene.clock.certainty(), Certainty::Disputed);
    assert_eq!(scene.settled_off(), SETTLED_AHEAD_MAX_MS);
    scene.set(0);
    assert_eq!(scene.poll_peers(&[Some(0)]), 0);
    assert_eq!(scene.clock.certainty(), Certainty::Agreed);
}

#[test]
fn a_clock_at_the_edge_of_agreement_does_not_go_to_and_fro() {
    let scene = Scene::new();
    scene.set(4_900);
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 4_900);
    scene.set(5_100);
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 0);
    scene.set(4_900);
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 0);
    scene.set(2_000);
    assert_eq!(scene.poll_peers(&[Some(0), Some(0)]), 2_000);
}

#[test]
fn a_node_alone_deletes_nothing_by_a_clock_that_is_wrong_for_an_hour() {
    let scene = Scene::new();
    scene.pass(2 * DAY);
    scene.set(DAY);
    scene.pass(HOUR);
    assert_eq!((scene.off(), scene.settled_off()), (DAY, SETTLED_AHEAD_MAX_MS));
    scene.set(-DAY);
    assert_eq!(scene.settled_off(), -DAY, "never ahead of the clock");
    assert_eq!(scene.clock.certainty(), Certainty::Disputed);
    scene.set(0);
    scene.pass(HOUR);
    assert_eq!(scene.settled_off(), 0);
    assert_eq!(scene.clock.certainty(), Certainty::Unknown);
}

#[test]
fn one_node_settles_no_time_for_others_nor_keeps_it_back() {
    let scene = Scene::new();
    for wrong in [DAY, -DAY] {
        scene.observes(&[Some((wrong, wrong)), Some((0, 0))]);
        assert_eq!(scene.settled_off(), 0);
        scene.observes(&[Some((wrong, wrong)), None]);
        let reached = (wrong.min(0) + SETTLED_AHEAD_MAX_MS).min(0);
        assert_eq!(scene.settled_off(), reached, "a majority has reached the earlier one");
    }
    scene.observes(&[None, None]);
    assert_eq!(scene.settled_off(), SETTLED_AHEAD_MAX_MS - DAY, "what was known last");
}

#[test]
fn no_time_is_settled_before_the_node_has_started_and_peers_have_responded() {
    let own = Arc::new(ManualClock::at(BEGAN));
    let clock = AgreedClock::new(own, ClockMetrics::register(&Registry::new()).unwrap());
    assert_eq!(clock.settled_ms(), TimestampMs::MIN);
    clock.observe(&ClockResponses { polled: 2, own_votes: true, clocks: Vec::new() });
    clock.begin(None);
    assert_eq!(clock.settled_ms(), TimestampMs::MIN);
    let other = OtherClock { start_ms: BEGAN - BEGAN, settled_start_ms: Some(0) };
    clock.observe(&ClockResponses { polled: 2, own_votes: true, clocks: vec![other] });
    assert_eq!(clock.settled_ms(), BEGAN);
}

#[test]
fn no_time_counts_as_unsettled_before_the_settled_time_is_known() {
    let metrics = ClockMetrics::register(&Registry::new()).unwrap();
    let clock = AgreedClock::new(Arc::new(ManualClock::at(BEGAN)), metrics);
    clock.look();
    assert_eq!(clock.metrics.unsettled_seconds.get(), 0.0);
}
