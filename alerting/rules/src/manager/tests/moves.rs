//! Tests of alerting rules that move to another file.

use super::*;

const RULE: &str = "{alert: A, expr: up, for: 30s}";
const OTHER: &str = "{alert: B, expr: nothing}";

/// Records every alert that is sent as its group, its start and whether it is firing.
#[derive(Debug)]
struct Recorder(Arc<RuntimeClock>, Mutex<Vec<(Arc<str>, TimestampMs, bool)>>);

impl Notifier for Recorder {
    fn notify(&self, batch: Arc<AlertBatch>) {
        let fires = |end: Option<TimestampMs>| end.is_none_or(|end| end > self.0.now_ms());
        self.1.lock().extend(batch.alerts.iter().map(|it| (batch.group.clone(), it.starts_at, fires(it.ends_at))));
    }
}

/// Configures `a.yml` and `b.yml` with one group each. A file without rules is left out.
async fn apply(manager: &RuleManager, rules: [&str; 2]) {
    let configured = |(file, rules): (&str, &str)| {
        let text = format!("groups: [{{name: g, rules: [{rules}]}}]");
        let group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
        ConfiguredGroup { file: file.into(), file_key: file.into(), group, interval_ms: 10_000 }
    };
    let groups = ["a.yml", "b.yml"].into_iter().zip(rules).filter(|(_, rules)| !rules.is_empty()).map(configured);
    let settings = Settings { external_labels: LabelSet::empty(), external_url: "http://h".into(), outage: OUTAGE };
    manager.apply(groups.collect(), &settings).await;
}

#[tokio::test(start_paused = true)]
async fn a_firing_alert_is_neither_resolved_nor_restarted_when_its_rule_moves() {
    let both = &*format!("{OTHER}, {RULE}");
    let moves = [
        ([RULE, ""], ["", RULE]),
        ([both, ""], [OTHER, RULE]),
        ([RULE, OTHER], ["", both]),
        ([both, OTHER], [OTHER, both]),
    ];
    for ((before, after), restarts) in moves.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
        let recorder = Arc::new(Recorder(bench.clock.clone(), Mutex::default()));
        let ports = Ports { notifiers: vec![recorder.clone()], ..bench.manager.ports.clone() };
        let mut manager = RuleManager::new(ports.clone());
        apply(&manager, before).await;
        bench.pass(100).await;
        let (_, started_at, _) = recorder.1.lock().pop().unwrap();
        if restarts {
            manager.stop().await;
            manager = RuleManager::new(ports);
        }
        apply(&manager, after).await;
        bench.pass(11).await;
        assert!(recorder.1.lock().iter().any(|(group, ..)| &**group == "b.yml;g"), "`for` restarted: {after:?}");
        bench.pass(90).await;
        let sent = std::mem::take(&mut *recorder.1.lock());
        assert!(sent.iter().all(|(_, start, fires)| *fires && *start <= started_at), "{after:?} {restarts}: {sent:?}");
        assert!(bench.store.written("ALERTS_FOR_STATE").iter().all(|series| !series.contains("stale")), "{after:?}");
        bench.pass(20).await;
        assert!(recorder.1.lock().iter().all(|(group, ..)| &**group == "b.yml;g"), "the old group has let go");
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_does_not_revive_a_resolved_alert() {
    let bench = Bench::new();
    let recorder = Arc::new(Recorder(bench.clock.clone(), Mutex::default()));
    let manager = RuleManager::new(Ports { notifiers: vec![recorder.clone()], ..bench.manager.ports.clone() });
    apply(&manager, [RULE, ""]).await;
    bench.pass(100).await;
    bench.store.put("up", "1", bench.clock.now_ms(), pharos_model::sample::stale_nan());
    bench.pass(11).await;
    recorder.1.lock().clear();
    apply(&manager, ["", RULE]).await;
    bench.pass(30).await;
    assert_eq!(recorder.1.lock().iter().map(|(.., fires)| *fires).collect::<Vec<_>>(), [false]);
}
