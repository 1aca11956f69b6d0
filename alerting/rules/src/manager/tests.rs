mod log;
mod moves;
mod stalls;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use pharos_promql::ParserOptions;
use prometheus::Registry;
use tokio::time::Instant;

use super::super::check::{UnknownKeys, read_groups};
use super::super::record::{Change, Part, Record};
use super::super::slot::Slots;
use super::super::state_log::WriteError;
use super::*;
use crate::testing::{InMemoryLog, Metrics};
use pharos_alerting::notifier::AlertBatch;

const OUTAGE: OutageOptions = OutageOptions { tolerance_ms: 3600 * 1000, grace_ms: 600 * 1000 };

/// A clock that follows the test runtime's time, which advances while all tasks wait.
#[derive(Debug)]
struct RuntimeClock {
    started: Instant,
    /// The offset of the wall clock.
    ahead_ms: AtomicI64,
}

impl Clock for RuntimeClock {
    fn now_ms(&self) -> TimestampMs {
        1_000_000 + self.started.elapsed().as_millis() as i64 + self.ahead_ms.load(Ordering::SeqCst)
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }
}

#[derive(Debug)]
struct TestLeadership {
    is_leader: AtomicBool,
    changes: watch::Sender<u64>,
    recovered_at: Mutex<Option<Duration>>,
}

impl Leadership for TestLeadership {
    fn is_leader(&self, _: &str, _: &str) -> bool {
        self.is_leader.load(Ordering::SeqCst)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn recovered_at(&self) -> Option<Duration> {
        *self.recovered_at.lock()
    }
}

#[derive(Debug, Default)]
struct NotifiedState(Mutex<Vec<Arc<AlertBatch>>>);

impl Notifier for NotifiedState {
    /// Accepts only newer batches, as all real recipients do.
    fn notify(&self, batch: Arc<AlertBatch>) {
        let mut notified = self.0.lock();
        if notified.last().is_none_or(|last| (last.record, last.slot) < (batch.record, batch.slot)) {
            notified.push(batch);
        }
    }
}

/// A manager over a store with one series.
struct Bench {
    manager: RuleManager,
    store: Arc<Metrics>,
    leadership: Arc<TestLeadership>,
    notified: Arc<NotifiedState>,
    registry: Registry,
    clock: Arc<RuntimeClock>,
}

impl Bench {
    fn new() -> Self {
        Self::with(None)
    }

    fn with(log: Option<Arc<dyn StateLog>>) -> Self {
        let store = Arc::new(Metrics::default());
        let notified = Arc::new(NotifiedState::default());
        let registry = Registry::new();
        store.put("up", "1", 0, 1.0);
        let clock = Arc::new(RuntimeClock { started: Instant::now(), ahead_ms: AtomicI64::new(0) });
        let leadership = Arc::new(TestLeadership {
            is_leader: AtomicBool::new(true),
            changes: watch::Sender::new(0),
            recovered_at: Mutex::default(),
        });
        let ports = Ports {
            store: store.clone(),
            log,
            leadership: leadership.clone(),
            notifiers: vec![notified.clone()],
            clock: clock.clone(),
            supervisor: Supervisor::register(&registry, clock.clone(), tokio::time::sleep).unwrap(),
            metrics: RuleMetrics::register(&registry).unwrap(),
            permits: Some(Arc::new(Semaphore::new(1))),
        };
        Self { manager: RuleManager::new(ports), store, leadership, notified, registry, clock }
    }

    /// Gives this node the leadership or takes it away. A node that regains it starts without local state, like any new
    /// leader.
    fn set_leader(&self, is_leader: bool) {
        self.leadership.is_leader.store(is_leader, Ordering::SeqCst);
        self.leadership.changes.send_modify(|count| *count += 1);
    }

    /// Configures one group with `rules`, or no group if they are empty.
    async fn apply(&self, rules: &str) {
        self.apply_group(&format!("rules: [{rules}]")).await;
    }

    /// Like `apply`, with all fields of the group except its name.
    async fn apply_group(&self, fields: &str) {
        let text = format!("groups: [{{name: g, {fields}}}]");
        let groups = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups;
        let groups = groups.into_iter().filter(|group| !group.rules.is_empty());
        let configured =
            |group| ConfiguredGroup { file: "/etc/f.yml".into(), file_key: "f.yml".into(), group, interval_ms: 10_000 };
        let settings = Settings { external_labels: LabelSet::empty(), external_url: "http://h".into(), outage: OUTAGE };
        self.manager.apply(groups.map(configured).collect(), &settings).await;
    }

    async fn pass(&self, seconds: u64) {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }

    /// Counts the samples of a metric, excluding staleness markers.
    fn samples(&self, name: &str) -> usize {
        let written = self.store.written(name);
        written.iter().map(|series| series.split(", ").filter(|sample| !sample.ends_with("stale")).count()).sum()
    }

    fn has_ended(&self, name: &str) -> bool {
        self.store.written(name).iter().all(|series| series.ends_with("stale"))
    }

    fn metric(&self, name: &str) -> Option<f64> {
        let text = prometheus::TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap();
        let line = text.lines().find(|line| line.starts_with(&format!("{name}{{")))?;
        line.rsplit_once(' ').unwrap().1.parse().ok()
    }

    /// Returns the alerts that were sent last, each with whether it is firing.
    fn notified(&self) -> Vec<(String, bool)> {
        let notified = self.notified.0.lock();
        let alerts = notified.last().map(|batch| batch.alerts.clone()).unwrap_or_default();
        alerts.iter().map(|alert| (alert.labels.to_string(), alert.ends_at.is_none())).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_is_evaluated_at_each_slot_of_its_leader() {
    let bench = Bench::new();
    bench.apply("{record: r, expr: up}").await;
    bench.pass(35).await;
    assert!((3..=4).contains(&bench.samples("r")), "{:?}", bench.store.written("r"));
    let slots = Slots::new("f.yml", "g", 10_000);
    let newest = slots.newest(bench.clock.now_ms());
    assert!(bench.store.written("r")[0].ends_with(&format!("{newest} 1")), "the samples have the slots' times");
    assert_eq!(bench.metric("prometheus_rule_group_iterations_total"), Some(bench.samples("r") as f64));

    bench.leadership.is_leader.store(false, Ordering::SeqCst);
    bench.leadership.changes.send_modify(|count| *count += 1);
    bench.pass(30).await;
    let written = bench.samples("r");
    assert!(written <= 4 && !bench.has_ended("r"), "another node goes on with the series");
    assert!(bench.manager.evaluated_here(&Selection::EVERYTHING).is_empty());
    assert_eq!(bench.metric("prometheus_rule_group_last_duration_seconds"), None);
    assert_eq!(bench.metric("prometheus_rule_group_iterations_total"), Some(written as f64), "counters stay");
    assert_eq!(bench.metric("prometheus_rule_evaluation_failures_total"), Some(0.0));

    bench.apply("").await;
    assert_eq!(bench.metric("prometheus_rule_group_iterations_total"), None, "until the group is removed");
}

#[tokio::test(start_paused = true)]
async fn a_reload_keeps_the_state_of_remaining_rules() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up, for: 25s}").await;
    bench.pass(20).await;
    assert_eq!(bench.notified(), []);
    // Changing the expression does not restart the `for` period.
    bench.apply("{alert: A, expr: 'up', for: 25s, annotations: {a: b}}").await;
    bench.pass(20).await;
    assert_eq!(bench.notified(), [(r#"{a="1", alertname="A"}"#.to_owned(), true)]);
    bench.apply("{record: r, expr: up}").await;
    bench.pass(10).await;
    assert_eq!(bench.notified(), [(r#"{a="1", alertname="A"}"#.to_owned(), false)], "its rule is gone");
    assert!(bench.has_ended("ALERTS"));
    bench.pass(20 * 60).await;
    assert_eq!(bench.notified(), []);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_gone_ends_its_alerts_at_once_and_its_series_later() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up}, {record: r, expr: up}").await;
    bench.pass(10).await;
    assert!(bench.notified()[0].1);
    bench.apply("").await;
    assert!(!bench.notified()[0].1);
    bench.pass(19).await;
    assert!(!bench.has_ended("r"));
    bench.pass(2).await;
    assert!(bench.has_ended("r") && bench.has_ended("ALERTS"));
}

#[tokio::test(start_paused = true)]
async fn when_the_node_ends_alerts_stay_known_and_nothing_begins() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(10).await;
    bench.manager.stop().await;
    bench.apply("{record: r, expr: up}").await;
    bench.pass(20).await;
    assert_eq!(bench.samples("r"), 0);
    let evaluated_group = bench.manager.evaluated_here(&Selection::EVERYTHING);
    assert_eq!((evaluated_group.len(), evaluated_group[0].status.rules[0].name()), (1, "A"));
}

#[tokio::test(start_paused = true)]
async fn alerts_fire_on_while_an_evaluation_lasts_or_fails() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(10).await;
    let slot_of = || bench.notified.0.lock().last().unwrap().slot;
    let before = slot_of();
    bench.store.respond(Duration::from_secs(25), None);
    bench.pass(30).await;
    assert!(bench.notified()[0].1 && slot_of() >= before + 20_000, "nobody takes it for over");
    assert_eq!(bench.metric("prometheus_rule_group_iterations_missed_total"), Some(1.0));
    assert!(bench.notified.0.lock().is_sorted_by_key(|batch| batch.slot));
    let is_newest: Vec<_> = bench.notified.0.lock().iter().map(|batch| batch.is_newest).collect();
    assert!(
        is_newest.contains(&true) && is_newest.contains(&false),
        "what is said meanwhile may be old: {is_newest:?}"
    );
    bench.store.respond(Duration::ZERO, Some("a node is lost"));
    bench.pass(70).await;
    assert!(bench.notified()[0].1 && !bench.has_ended("ALERTS"));
    assert!(bench.metric("prometheus_rule_evaluation_failures_total") >= Some(3.0));
    let evaluated_group = bench.manager.evaluated_here(&Selection::EVERYTHING).remove(0);
    let super::super::status::RuleStatus::Alerting(rule) = &evaluated_group.status.rules[0] else {
        panic!("{evaluated_group:?}")
    };
    assert_eq!(
        (&*rule.state, &*rule.evaluated.health, &*rule.evaluated.last_error),
        ("firing", "err", "a node is lost")
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_pending_alerts_and_fills_missed_evaluations() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up, for: 55s}, {record: r, expr: up}").await;
    bench.pass(30).await;
    let set_leader = |is_leader| {
        bench.leadership.is_leader.store(is_leader, Ordering::SeqCst);
        bench.leadership.changes.send_modify(|count| *count += 1);
    };
    set_leader(false);
    bench.pass(25).await;
    let before = bench.samples("r");
    set_leader(true);
    bench.pass(15).await;
    assert!(bench.samples("r") >= before + 3, "{:?}", bench.store.written("r"));
    assert_eq!(
        bench.notified(),
        [(r#"{a="1", alertname="A"}"#.to_owned(), true)],
        "it counts from its first evaluation"
    );
    assert_eq!(bench.metric("prometheus_rule_group_iterations_missed_total"), Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_sends_no_alerts_of_its_group() {
    let bench = Bench::new();
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(10).await;
    bench.store.respond(Duration::from_secs(60), None);
    bench.pass(15).await;
    bench.leadership.is_leader.store(false, Ordering::SeqCst);
    bench.leadership.changes.send_modify(|count| *count += 1);
    let notified = bench.notified.0.lock().len();
    bench.pass(90).await;
    assert!(notified > 0 && bench.notified.0.lock().len() == notified, "its evaluation went on meanwhile");
}

#[tokio::test(start_paused = true)]
async fn another_node_ends_no_series_while_its_rules_fail() {
    let bench = Bench::new();
    // A new leader cannot tell which of the two rules wrote the series.
    bench.apply("{record: r, expr: up}, {record: r, expr: missing}").await;
    bench.pass(20).await;
    for is_leader in [false, true] {
        bench.leadership.is_leader.store(is_leader, Ordering::SeqCst);
        bench.leadership.changes.send_modify(|count| *count += 1);
        bench.store.respond(Duration::ZERO, Some("a node is lost"));
        bench.pass(15).await;
    }
    assert!(bench.samples("r") > 0 && !bench.has_ended("r"), "{:?}", bench.store.written("r"));
    bench.store.respond(Duration::ZERO, None);
    bench.pass(10).await;
    assert!(!bench.has_ended("r"));
}

#[tokio::test(start_paused = true)]
async fn rules_that_read_nothing_of_each_other_are_evaluated_side_by_side() {
    let bench = Bench::new();
    bench.store.respond(Duration::from_secs(1), None);
    bench.apply("{record: a, expr: up}, {record: b, expr: up}, {record: c, expr: up}, {record: d, expr: c}").await;
    bench.pass(15).await;
    let took = bench.manager.evaluated_here(&Selection::EVERYTHING)[0].status.evaluation_time;
    assert!((3.0..3.5).contains(&took), "the group's own turn and another one, then the one that reads: {took}");
    assert!(bench.samples("d") >= 1);
}

/// Advances the time to just after the next slot.
async fn pass_slot(bench: &Bench) {
    let now = bench.clock.now_ms();
    let next = Slots::new("f.yml", "g", 10_000).next(now) + 5;
    tokio::time::sleep(Duration::from_millis((next - now).unsigned_abs())).await;
}

#[tokio::test(start_paused = true)]
async fn another_node_knows_all_alerts_before_it_evaluates() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    let annotations = "annotations: {value: '{{ $value }}'}";
    bench
        .apply(&format!("{{alert: Kept, expr: up, keep_firing_for: 1h, {annotations}}}, {{alert: Over, expr: up}}"))
        .await;
    pass_slot(&bench).await;
    bench.store.put("up", "1", bench.clock.now_ms(), pharos_model::sample::stale_nan());
    pass_slot(&bench).await;
    let last = |bench: &Bench| bench.notified.0.lock().last().unwrap().clone();
    let before = last(&bench);
    let [replicated, over] = &before.alerts[..] else { panic!("{before:?}") };
    assert!(replicated.ends_at.is_none() && replicated.annotations.get("value") == Some("1") && over.ends_at.is_some());

    bench.set_leader(false);
    bench.pass(1).await;
    assert!(bench.manager.evaluated_here(&Selection::EVERYTHING).is_empty());
    bench.set_leader(true);
    bench.pass(1).await;
    assert_eq!(last(&bench), before, "the same is told, by another node");
    let evaluated_group = bench.manager.evaluated_here(&Selection::EVERYTHING).remove(0).status;
    assert_eq!(evaluated_group.last_evaluation, "0001-01-01T00:00:00Z", "which has evaluated nothing yet");
    let super::super::status::RuleStatus::Alerting(rule) = &evaluated_group.rules[0] else {
        panic!("{evaluated_group:?}")
    };
    let alert = &rule.alerts.as_ref().unwrap()[0];
    assert!(rule.state == "firing" && alert.annotations.get("value") == Some("1") && alert.keep_firing_since.is_some());

    // The alert is resolved an hour after the first evaluation that missed it, on whichever node that ran.
    bench.pass(3600 - 15).await;
    assert!(last(&bench).alerts[0].ends_at.is_none());
    bench.pass(20).await;
    assert!(last(&bench).alerts[0].ends_at.is_some());
}

#[tokio::test(start_paused = true)]
async fn leadership_that_went_and_came_back_within_a_slot_is_noticed() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{alert: A, expr: up}").await;
    pass_slot(&bench).await;
    let starts_at = |bench: &Bench| bench.notified.0.lock().last().unwrap().alerts[0].starts_at;
    let before = starts_at(&bench);
    // Another node has resolved the alert in the meantime.
    let replicated = log.known("f.yml", "g").unwrap();
    let forgotten =
        replicated.rules[0].alerts.keys().map(|labels| Change::Alert { rule: 0, labels: labels.clone(), alert: None });
    let slot = replicated.record_id.slot + 10_000;
    let record = Record { before: Some(replicated.record_id), slot, part: Part::Whole, changes: forgotten.collect() };
    log.write("f.yml", "g", record).await.unwrap();
    bench.pass(25).await;
    assert!(starts_at(&bench) > before + 10_000, "it began anew");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_or_sent_that_is_not_in_the_log() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    log.fail_after(0, WriteError::UnknownOutcome("no majority".to_owned()));
    bench.apply("{alert: A, expr: up}, {record: r, expr: up}").await;
    bench.pass(25).await;
    assert_eq!((bench.notified(), bench.samples("r")), (vec![], 0));
    let failures = bench.metric("prometheus_rule_evaluation_failures_total").unwrap();
    assert!(failures >= 4.0, "{failures}");
    log.work();
    pass_slot(&bench).await;
    assert_eq!((bench.notified().len(), bench.samples("r")), (1, 1));
    // Without changes, only the slot is written, once a minute.
    let records = || log.known("f.yml", "g").unwrap().record_id.number;
    let before = records();
    bench.pass(120).await;
    assert_eq!(records(), before + 2);
}

#[tokio::test(start_paused = true)]
async fn the_log_forgets_a_group_that_is_gone() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(15).await;
    bench.apply("").await;
    assert!(log.known("f.yml", "g").is_some());
    bench.pass(25).await;
    assert!(log.known("f.yml", "g").is_none() && bench.has_ended("ALERTS"));
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_alerts_fire_until_their_targets_were_scraped() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{alert: A, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    bench.store.put("up", "1", bench.clock.now_ms(), pharos_model::sample::stale_nan());
    bench.pass(20 * 60).await;
    let notified = bench.notified.0.lock().len();
    bench.set_leader(true);
    bench.pass(25).await;
    assert!(bench.notified.0.lock().len() > notified + 2 && bench.notified()[0].1, "nothing was scraped yet");
    bench.pass(20).await;
    assert!(!bench.notified()[0].1, "{:?}", bench.notified());
}
