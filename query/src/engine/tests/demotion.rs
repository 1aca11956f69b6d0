//! Tests that busy tenants move to the background threads, and that rules have threads of their own.

use futures::future::join_all;
use tokio::runtime::Handle;

use super::*;

/// Runs a flood whose tenant becomes busy after `busy_after`. Returns the numbers of demotions and background queries.
async fn flood(has_neighbour: bool, busy_after: Duration) -> (u64, u64) {
    let source = Waiting { inner: MemorySource::new(1), go: Arc::default(), selecting: Arc::default() };
    source.inner.append(&LabelSet::from_pairs([("__name__", "m")]), [Sample { ts: 0, value: 7.0 }]);
    let go = source.go.clone();
    let selecting = source.selecting.clone();
    let clock = Arc::new(ManualClock::default());
    let options = EngineOptions { demotes_busy_tenants: true, ..EngineOptions::default() };
    let engine = Engine::new(Arc::new(source), options, clock.clone()).unwrap();
    let noisy = TenantId::anonymous();
    let quiet = TenantId::new("quiet").unwrap();
    if has_neighbour {
        engine.instant(&quiet, "1", 0, QueryOptions::default()).await.unwrap();
    }
    let queries = join_all((0..8).map(|_| engine.instant(&noisy, "scalar(m)", 0, QueryOptions::default())));
    let passing = async {
        tokio::time::sleep(busy_after).await;
        clock.advance(Duration::from_secs(1));
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(selecting.load(Ordering::SeqCst), 8, "a demoted query has stopped its first read");
        go.notify_waiters();
    };
    for outcome in tokio::join!(queries, passing).0 {
        assert_eq!(outcome.unwrap().value, Value::Scalar(Sample { ts: 0, value: 7.0 }));
    }
    (engine.metrics.demotions.get(), engine.metrics.background.get())
}

#[tokio::test(start_paused = true)]
async fn a_flood_starts_again_in_the_background_once() {
    assert_eq!(flood(true, Duration::from_millis(250)).await, (8, 8));
}

#[tokio::test(start_paused = true)]
async fn no_query_is_repeated_after_much_work_or_without_another_tenant() {
    assert_eq!(flood(true, Duration::from_secs(2)).await, (0, 0));
    assert_eq!(flood(false, Duration::from_millis(250)).await, (0, 0));
}

#[tokio::test]
async fn a_rule_is_evaluated_while_requests_hold_all_their_threads() {
    // Nothing drives this runtime, so its tasks wait as they would behind a long query.
    let held = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let engine = engine(series(20_000), EngineOptions::default());
    let engine =
        engine.with_runtimes(QueryRuntimes { rules: Handle::current(), ..QueryRuntimes::shared(held.handle()) });
    let origin = QueryOrigin::RuleGroup { file: "rules.yml".into(), name: "group".into() };
    let options = QueryOptions { origin: Some(Arc::new(origin)), ..QueryOptions::default() };
    let long_text = format!("scalar(count(m)){}", " ".repeat(5_000));
    let outcome = engine.instant(&TenantId::anonymous(), &long_text, 0, options).await;
    held.shutdown_background();
    assert_eq!(outcome.unwrap().value, Value::Scalar(Sample { ts: 0, value: 20_000.0 }));
}
