//! Tests of alerts while samples cannot be stored or rules cannot be evaluated.

use pharos_model::sample::stale_nan;

use super::*;

#[tokio::test(start_paused = true)]
async fn no_alert_is_resolved_while_samples_are_missing_but_new_ones_fire() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    let states = || bench.notified().into_iter().map(|(_, fires)| fires).collect::<Vec<_>>();
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(10).await;
    bench.store.lacks_recent_samples.store(true, Ordering::SeqCst);
    bench.store.put("up", "1", bench.clock.now_ms(), stale_nan());
    bench.store.put("up", "2", bench.clock.now_ms(), 1.0);
    bench.pass(3600).await;
    assert_eq!(states(), [true, true]);
    bench.store.lacks_recent_samples.store(false, Ordering::SeqCst);
    bench.pass(10).await;
    assert_eq!(states(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_rule_is_stale_while_its_evaluations_fail_or_hang() {
    for (takes, failure) in [(0, Some("no quorum")), (200, None)] {
        let bench = Bench::new();
        bench.apply("{alert: A, expr: up}").await;
        bench.pass(100).await;
        bench.store.respond(Duration::from_secs(takes), failure);
        bench.pass(60).await;
        assert_eq!(bench.manager.stale_rules(), BTreeMap::new());
        bench.pass(40).await;
        assert_eq!(bench.manager.stale_rules(), [("f.yml;g".to_owned(), ["A".to_owned()].into())].into());
        bench.store.respond(Duration::ZERO, None);
        bench.pass(120).await;
        assert_eq!(bench.manager.stale_rules(), BTreeMap::new());
    }
}
