//! Tests that all work stops when the client disconnects, in any phase of the query.

use pharos_memory::Account;

use super::*;
use crate::batch::{BatchBuilder, Row, RowBuffer};
use crate::engine::result::{self, ResultForm};
use crate::functions::Grid;
use crate::testing::blocking_source::{self, gated};

fn account() -> Arc<Account> {
    Arc::new(MemoryBudget::unlimited().account(MemoryKind::Query))
}

/// Returns a runtime for queries that is separate from the test's own.
fn threads() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap()
}

#[test]
fn a_loop_that_does_not_wait_sees_that_the_query_was_dropped() {
    let limits = Limits { samples_max: 1, memory_bytes_max: 1, deadline: Duration::from_secs(1) };
    let clock = Arc::new(ManualClock::default());
    let context = Arc::new(QueryContext::new(Arc::new(series(1)), TenantId::anonymous(), limits, clock, account()));
    let guard = context.cancel_on_drop();
    assert!(context.check_deadline().is_ok());
    drop(guard);
    let error = QueryError::from_datafusion(&context.check_deadline().unwrap_err(), 1);
    assert_eq!(error.to_string(), "query was canceled in expression evaluation");
}

#[test]
fn dropping_a_query_stops_its_reads() {
    let (engine, _go, selecting) = waiting(EngineOptions::default());
    let tenant = TenantId::anonymous();
    block_on(async {
        let mut query = Box::pin(engine.instant(&tenant, "sum(m)", 0, QueryOptions::default()));
        while selecting.load(Ordering::SeqCst) == 0 {
            assert!(futures::poll!(&mut query).is_pending());
            tokio::task::yield_now().await;
        }
        drop(query);
        while selecting.load(Ordering::SeqCst) > 0 {
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn queries_under_way_are_listed_and_can_be_ended() {
    let (engine, _go, selecting) = waiting(EngineOptions { max_concurrency: 1, ..EngineOptions::default() });
    let tenant = TenantId::anonymous();
    let range = QueryRange { start_ms: 1000, end_ms: 9000, step: Duration::from_secs(2) };
    let ended = block_on(async {
        let mut runs = Box::pin(engine.range(&tenant, "sum(m)", range, QueryOptions::default()));
        while selecting.load(Ordering::SeqCst) == 0 {
            assert!(futures::poll!(&mut runs).is_pending());
            tokio::task::yield_now().await;
        }
        let mut waits = Box::pin(engine.instant(&tenant, "m", 5, QueryOptions::default()));
        assert!(futures::poll!(&mut waits).is_pending());
        let all = engine.active_queries();
        let seen = |query: &ActiveQuery| (query.number, query.query.clone(), query.start_ms, query.step_ms, query.runs);
        assert_eq!(
            all.iter().map(seen).collect::<Vec<_>>(),
            [(1, "sum(m)".to_owned(), 1000, Some(2000), true), (2, "m".to_owned(), 5, None, false)]
        );
        assert!(engine.cancel(1) && engine.cancel(2) && !engine.cancel(3));
        [waits.await.unwrap_err(), runs.await.unwrap_err()].map(|error| error.to_string())
    });
    assert_eq!(ended, ["query was canceled in query queue", "query was canceled in expression evaluation"]);
    assert!(engine.active_queries().is_empty() && !engine.cancel(1));
}

#[test]
fn work_that_does_not_wait_ends_where_it_is() {
    for text in ["m", "rate(m[1m])", "m[1m]", "sum(m)", "m + on () group_left () vector(scalar(m))"] {
        let (source, gate) = gated();
        let threads = threads();
        let engine = engine(source, EngineOptions::default()).with_runtimes(QueryRuntimes::shared(threads.handle()));
        block_on(async {
            let tenant = TenantId::anonymous();
            let mut query = Box::pin(engine.instant(&tenant, text, 0, QueryOptions::default()));
            assert!(futures::poll!(&mut query).is_pending());
            gate.wait();
            drop(query);
        });
        assert_eq!(gate.open(), 1, "{text}: of {} series", blocking_source::SERIES);
    }
}

#[test]
fn work_that_does_not_wait_ends_with_the_querys_timeout() {
    let (source, gate) = gated();
    let threads = threads();
    let engine = engine(source, EngineOptions::default()).with_runtimes(QueryRuntimes::shared(threads.handle()));
    block_on(async {
        // The timeout is long enough for the read to start on a busy machine. The query then blocks until it times out.
        let options = QueryOptions { timeout: Some(Duration::from_secs(3)), ..QueryOptions::default() };
        let error = engine.instant(&TenantId::anonymous(), "m", 0, options).await.unwrap_err();
        assert_eq!(error.to_string(), "query timed out in expression evaluation");
    });
    // Dropping the engine drops the source, so that the test ends instead of hanging if the read never started.
    drop(engine);
    gate.wait();
    assert_eq!(gate.open(), 1);
}

#[test]
fn no_result_is_built_for_an_abandoned_query() {
    let limits = Limits { samples_max: 1, memory_bytes_max: 1 << 20, deadline: Duration::from_secs(1) };
    let clock = Arc::new(ManualClock::default());
    let query = Arc::new(QueryContext::new(Arc::new(series(1)), TenantId::anonymous(), limits, clock, account()));
    let rows = || {
        let mut batch = BatchBuilder::new(1);
        let row = |labels| Row { labels, drop_name: false, present: &[1], values: &[1.0], histograms: None };
        batch.push(row(&[]));
        let mut rows = RowBuffer::new(query.reserve_result());
        rows.push(batch.finish().unwrap()).unwrap();
        rows
    };
    for form in [ResultForm::Matrix, ResultForm::Vector { is_ordered: false }, ResultForm::Vector { is_ordered: true }]
    {
        assert!(result::of(form, rows(), &Grid::instant(0), &query).is_ok());
    }
    drop(query.cancel_on_drop());
    for form in [ResultForm::Matrix, ResultForm::Vector { is_ordered: false }, ResultForm::Vector { is_ordered: true }]
    {
        let error = result::of(form, rows(), &Grid::instant(0), &query).unwrap_err();
        assert_eq!(QueryError::from_datafusion(&error, 1).to_string(), "query was canceled in expression evaluation");
    }
    assert!(result::sorted(vec![Series::default()], &query).is_err());
}
