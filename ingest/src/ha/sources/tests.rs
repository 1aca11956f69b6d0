use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock, TenantId, TimeRange};

use super::SourceState::{self, CatchingUp, Current, Late};
use super::Sources;
use crate::ha::tests::MemoryLog;
use crate::ha::{Elections, ReportContext, SourceSettings, SourceTimes, SourceTracker};

/// Times in the tests are seconds since this one.
const START_MS: i64 = 1_700_000_000_000;

/// A node that reports every five seconds.
struct Node {
    log: Arc<MemoryLog>,
    clock: Arc<ManualClock>,
    tracker: SourceTracker,
    settings: SourceSettings,
    is_stalled: bool,
}

impl Node {
    fn new() -> Self {
        let log = Arc::new(MemoryLog::default());
        let clock = Arc::new(ManualClock::at(START_MS));
        let tracker = SourceTracker::new(log.clone(), clock.clone());
        let times = SourceTimes { late_after_ms: 120_000 };
        let settings = SourceSettings { label: "cluster".into(), sources_max: 2, times };
        let node = Self { log, clock, tracker, settings, is_stalled: false };
        node.store("us", 0, 0);
        node.report();
        node
    }

    fn now(&self) -> i64 {
        (self.clock.now_ms() - START_MS) / 1000
    }

    fn store(&self, source: &str, from: i64, until: i64) {
        let range = TimeRange::new(START_MS + from * 1000, START_MS + until * 1000);
        self.tracker.note(&TenantId::anonymous(), &self.settings, [(source, range)]);
    }

    fn report(&self) {
        let context =
            ReportContext { out_of_order_window_ms: 3_600_000, is_stalled: self.is_stalled, compares_sources: true };
        let reported = self.tracker.report(&TenantId::anonymous(), &self.settings, context).now_or_never().unwrap();
        assert_eq!(reported.is_err(), self.log.is_down.load(Ordering::Relaxed));
    }

    fn sources(&self) -> Sources {
        self.log.elections.sources().pop().unwrap().1
    }

    /// Calls `send` before each report, and returns the changes of the state of `us` with their times.
    fn run_until(&self, end: i64, send: impl Fn(i64)) -> Vec<(i64, SourceState)> {
        let state = || self.sources().iter().find(|(name, _, _)| *name == "us").unwrap().2;
        let mut changes = Vec::new();
        while self.now() < end {
            let before = state();
            self.clock.advance(Duration::from_secs(5));
            send(self.now());
            self.report();
            changes.extend((state() != before).then(|| (self.now(), state())));
        }
        changes
    }

    fn send_on_time_until(&self, end: i64) -> Vec<(i64, SourceState)> {
        self.run_until(end, |now| self.store("us", now, now))
    }

    /// Ends the repair, and returns its range.
    fn end_repair(&self) -> Option<(i64, i64)> {
        let repair = self.sources().repair?;
        let tenant = TenantId::anonymous();
        self.tracker.end_repair(&tenant, &self.settings, repair.began_ms).now_or_never().unwrap().unwrap();
        Some(((repair.from_ms - START_MS) / 1000, (repair.began_ms - START_MS) / 1000))
    }
}

#[test]
fn a_source_that_is_cut_off_is_late_until_its_slowest_shard_has_caught_up_and_is_then_repaired() {
    let node = Node::new();
    assert_eq!(node.send_on_time_until(100), []);
    assert_eq!(node.run_until(520, |now| node.store("eu", now, now)), [(220, Late)]);
    assert_eq!(node.sources().unrepaired_from_ms(), None);

    let send = |now| {
        node.store("us", now, now);
        node.store("us", now - 430, now - 430);
    };
    assert_eq!(node.run_until(600, send), [(525, CatchingUp)]);
    assert_eq!(node.end_repair(), None);
    assert_eq!(node.send_on_time_until(700), [(660, Current)]);
    assert_eq!(node.end_repair(), Some((95, 660)));
    assert_eq!(node.sources().unrepaired_from_ms(), None);
}

#[test]
fn rules_lack_a_source_once_it_is_further_behind_than_usual_and_until_it_has_caught_up() {
    // Returns the first and the last time at which a rule lacks a source that is cut off from 600 to 1200.
    let lacked = |interval: i64, query_offset: i64| {
        let node = Node::new();
        let mut times = Vec::new();
        for now in (5..=1500).step_by(5) {
            if now % interval == 0 && !(601..1200).contains(&now) {
                node.run_until(now, |_| node.store("us", if now == 1200 { 605 } else { now }, now));
            }
            node.run_until(now, |_| {});
            let now_ms = node.clock.now_ms();
            let from_ms = node.sources().lacking(now_ms, now_ms - query_offset * 1000).map(|(_, from)| from).next();
            times.extend(from_ms.filter(|_| now > interval).map(|from_ms| (now, (from_ms - START_MS) / 1000)));
        }
        assert!(times.iter().all(|(_, from)| *from == 600), "{times:?}");
        (times[0].0, times[times.len() - 1].0)
    };
    assert_eq!([lacked(15, 0), lacked(60, 0), lacked(15, 300)], [(635, 1255), (685, 1255), (905, 1255)]);
}

#[test]
fn a_cached_state_stands_in_for_the_log_only_briefly() {
    let node = Node::new();
    let is_known_after = |seconds| {
        node.clock.advance(Duration::from_secs(seconds));
        node.tracker.recent(&TenantId::anonymous(), &node.settings).now_or_never().unwrap().is_some()
    };
    node.log.is_down.store(true, Ordering::Relaxed);
    assert_eq!([is_known_after(15), is_known_after(5)], [true, false]);
    node.log.is_down.store(false, Ordering::Relaxed);
    assert_eq!([is_known_after(1), is_known_after(4)], [false, true]);
}

#[test]
fn a_gap_is_repaired_although_the_node_that_stored_its_samples_has_crashed() {
    let node = Node::new();
    node.run_until(300, |_| {});
    node.send_on_time_until(400);
    assert_eq!(node.end_repair(), Some((0, 365)));
}

#[test]
fn repairs_cover_only_the_times_that_have_late_samples() {
    let node = Node::new();
    node.send_on_time_until(3600);
    node.store("us", 100, 110);
    node.store("us", 2000, 2010);

    let mut repaired = Vec::new();
    for end in [3700, 3705, 3710] {
        node.send_on_time_until(end);
        let to = node.sources().repair.and_then(|repair| repair.to_ms).map(|to_ms| (to_ms - START_MS) / 1000);
        repaired.extend(node.end_repair().map(|(from, _)| (from, to)));
    }
    assert_eq!(repaired, [(100, Some(110)), (2000, Some(2010))]);
    assert_eq!(node.sources().unrepaired_from_ms(), None);
}

#[test]
fn an_outage_of_pharos_makes_no_source_late_that_catches_up() {
    for is_log_down in [true, false] {
        let mut node = Node::new();
        node.log.is_down.store(is_log_down, Ordering::Relaxed);
        node.is_stalled = !is_log_down;
        assert_eq!(node.run_until(3600, |_| {}), []);

        node.log.is_down.store(false, Ordering::Relaxed);
        node.is_stalled = false;
        let twice_as_fast = |now: i64| node.store("us", now.min(2 * (now - 3600)), now.min(2 * (now - 3600)));
        assert_eq!(node.run_until(8000, twice_as_fast), []);
    }
}

#[test]
fn a_source_is_not_late_while_its_requests_are_shed() {
    let node = Node::new();
    assert_eq!(node.run_until(600, |_| node.tracker.note_overload(&TenantId::anonymous(), &node.settings)), []);
    assert_eq!(node.run_until(900, |_| {}), [(735, Late)]);
}

#[test]
fn refusals_that_recur_do_not_hide_a_dead_source_while_another_gets_through() {
    let node = Node::new();
    let changes = node.run_until(600, |now| {
        node.tracker.note_overload(&TenantId::anonymous(), &node.settings);
        node.store("eu", now, now);
    });
    assert_eq!(changes, [(140, Late)]);
}

#[test]
fn a_source_that_returns_without_a_backlog_is_current_at_once() {
    let node = Node::new();
    assert_eq!(node.run_until(300, |_| {}), [(120, Late)]);
    assert_eq!(node.send_on_time_until(400), [(305, Current)]);
}

#[test]
fn a_clock_that_was_ahead_leaves_nothing_behind() {
    let mut node = Node::new();
    node.clock.set_by(86_400_000);
    node.is_stalled = true;
    node.store("us", 86_400, 86_400);
    node.report();

    node.clock.set_by(-86_400_000);
    node.is_stalled = false;
    node.report();
    assert_eq!(node.run_until(300, |_| {}), [(135, Late)]);
    assert_eq!(node.end_repair().map(|(_, began)| began), Some(60));
}

#[test]
fn a_silent_source_becomes_late_although_pharos_keeps_failing() {
    let node = Node::new();
    let changes = node.run_until(600, |now| node.log.is_down.store(now % 60 >= 30, Ordering::Relaxed));
    assert_eq!(changes, [(260, Late)]);
}

#[test]
fn a_source_that_stays_behind_is_late_and_is_repaired_only_now_and_then() {
    let node = Node::new();
    assert_eq!(node.run_until(300, |_| {}), [(120, Late)]);
    let mut repairs = Vec::new();
    for end in (360..=2400).step_by(60) {
        assert_eq!(node.run_until(end, |now| node.store("us", now - 300, now - 300)), []);
        repairs.extend(node.end_repair());
    }
    assert_eq!(repairs, [(0, 905), (605, 1510), (1210, 2115)]);
}

#[test]
fn late_samples_are_reported_again_after_an_error_and_wait_for_a_running_repair() {
    let node = Node::new();
    node.log.is_down.store(true, Ordering::Relaxed);
    node.store("us", -200, 0);
    node.report();
    node.log.is_down.store(false, Ordering::Relaxed);
    node.send_on_time_until(100);
    node.store("us", -100, 100);
    node.send_on_time_until(1000);
    assert_eq!(node.end_repair(), Some((-200, 65)));
    node.send_on_time_until(1005);
    assert_eq!(node.end_repair(), Some((-100, 1005)));
}

#[test]
fn too_many_values_displace_no_source_and_a_forgotten_one_makes_room() {
    let node = Node::new();
    let names = || node.sources().by_name.into_keys().collect::<Vec<_>>();
    let flood = |now| ["a", "b", "c", "us"].into_iter().for_each(|name| node.store(name, now, now));
    assert_eq!(node.run_until(300, flood), []);
    assert_eq!(names(), ["a", "us"]);
    assert!(node.sources().is_full());

    node.tracker.forget(&TenantId::anonymous(), &node.settings, "a").now_or_never().unwrap().unwrap();
    node.run_until(420, |now| node.store("c", now, now));
    assert_eq!(names(), ["c", "us"]);
    assert!(!node.sources().is_full());
}

#[test]
fn another_label_starts_afresh_and_a_deleted_tenant_does_not_return() {
    let mut node = Node::new();
    node.settings.label = "site".into();
    node.report();
    assert!(node.sources().by_name.is_empty());

    node.log.elections.drop_tenant(&TenantId::anonymous());
    node.report();
    assert!(node.log.elections.encode().is_empty());
}

#[test]
fn the_record_and_the_state_of_protocol_10_are_read() {
    let elections = Elections::decode(include_bytes!("state-10.bin")).unwrap();
    let state =
        || elections.sources()[0].1.iter().map(|(name, it, state)| (name.to_owned(), it.progress_ms, state)).next();
    assert_eq!(state(), Some(("us".to_owned(), 1_000, Late)));
    assert_eq!(elections.sources()[0].1.unrepaired_from_ms(), Some(500));

    elections.apply(include_bytes!("record-10.bin"));
    assert_eq!(state(), Some(("us".to_owned(), 205_000, CatchingUp)));
    assert_eq!(elections.sources()[0].1.unrepaired_from_ms(), Some(900));
}

#[test]
fn the_record_and_the_state_of_protocol_11_have_the_pushed_names() {
    let elections = Elections::decode(include_bytes!("state-11.bin")).unwrap();
    let pushed = || elections.sources()[0].1.pushed["r"];
    assert_eq!((pushed().with_source_ms, pushed().without_source_ms), (Some(100), None));

    elections.apply(include_bytes!("record-11.bin"));
    assert_eq!((pushed().with_source_ms, pushed().without_source_ms), (Some(100), Some(60)));
}

#[test]
fn a_pushed_name_is_reported_again_after_a_failure() {
    let node = Node::new();
    let pushed = super::PushedName { with_source_ms: Some(1), without_source_ms: None };
    node.tracker.note_pushed(&TenantId::anonymous(), &node.settings, [("r", pushed)]);
    for is_down in [true, false] {
        node.log.is_down.store(is_down, Ordering::Relaxed);
        node.report();
    }
    assert_eq!(node.sources().pushed["r"], pushed);
}
