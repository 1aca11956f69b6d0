//! Tests of caching results that were read by workers.

use async_trait::async_trait;
use pharos_model::PartitionId;
use pharos_model::partition::NoReplica;

use super::*;
use crate::QueryError;
use crate::distributed::{
    Bundle, BundleResponse, Channels, FixedPlacement, FragmentBatches, InProcess, Placement, PlacementSnapshot,
    PlannedFragment, Worker, WorkerId,
};
use crate::priority::Priority;
use crate::source::{
    ChangesSince, Projection, ReadError, ReadUnit, Revision, SelectRequest, Selection, SeriesSource, TrackedRange,
};
use crate::testing::Cluster;

/// Workers over the same series, any of which can read every partition.
#[derive(Debug)]
struct Movable {
    source: MemorySource,
    clock: Arc<ManualClock>,
    /// The worker of each partition.
    owners: Mutex<Vec<WorkerId>>,
    workers: Mutex<InProcess>,
}

fn worker(name: &str) -> WorkerId {
    WorkerId::new(name).unwrap()
}

impl Movable {
    fn place(&self, owners: [&str; 2]) {
        *self.owners.lock() = owners.map(worker).to_vec();
    }

    /// Restarts the workers `a`, `b` and so on with the given incarnations.
    fn start(&self, incarnations: &[u64]) {
        let start = |(name, incarnation): (&str, &u64)| {
            let source = Arc::new(self.source.clone());
            let clock = Arc::clone(&self.clock) as _;
            (worker(name), Worker::new(source, clock, *incarnation))
        };
        *self.workers.lock() = InProcess::new(["a", "b"].into_iter().zip(incarnations).map(start));
    }
}

impl Placement for Movable {
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        // Each worker is the fallback for the other.
        let stand_ins = [worker("a"), worker("b")];
        let in_order = |first: &WorkerId| {
            let others = stand_ins.iter().filter(|other| *other != first);
            std::iter::once(first).chain(others).cloned().collect()
        };
        let replicas = self.owners.lock().iter().map(in_order).collect();
        FixedPlacement { replicas, local_worker: None }.snapshot(partitions, lost)
    }

    fn local_worker(&self) -> Option<WorkerId> {
        None
    }
}

#[async_trait]
impl Channels for Movable {
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> datafusion::common::Result<FragmentBatches> {
        let workers = self.workers.lock().clone();
        workers.run(worker, fragment).await
    }

    async fn run_bundle(
        &self,
        worker: &WorkerId,
        priority: Priority,
        bundle: Bundle,
    ) -> datafusion::common::Result<BundleResponse> {
        let workers = self.workers.lock().clone();
        workers.run_bundle(worker, priority, bundle).await
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> datafusion::common::Result<Vec<u8>> {
        let workers = self.workers.lock().clone();
        workers.call(worker, request).await
    }
}

fn options() -> EngineOptions {
    EngineOptions { results_cache_bytes: 1 << 20, parallelism: 1, ..EngineOptions::default() }
}

fn movable() -> (Fixture, Arc<Movable>) {
    let source = filled();
    let clock = Arc::new(ManualClock::at(NOW));
    let owners = Mutex::default();
    let workers = Mutex::default();
    let movable = Arc::new(Movable { source: source.clone(), clock: Arc::clone(&clock), owners, workers });
    movable.place(["a", "b"]);
    movable.start(&[1, 2]);
    let nothing = Arc::new(MemorySource::new(2));
    let engine = Engine::new(nothing, options(), Arc::clone(&clock) as _).unwrap();
    let engine = engine.with_workers(Arc::clone(&movable) as _, Arc::clone(&movable) as _).unwrap();
    (Fixture { engine, source, clock }, movable)
}

const START: i64 = NOW - 120 * MINUTE;
const END: i64 = NOW - 60 * MINUTE;

#[test]
fn results_from_workers_are_cached_until_a_worker_reports_a_change() {
    let source = filled();
    let clock = Arc::new(ManualClock::at(NOW));
    let cluster = Cluster::new(source.clone(), &(Arc::clone(&clock) as _), 3);
    let engine = cluster.engine(options(), Arc::clone(&clock) as _).unwrap();
    let fixture = Fixture { engine, source, clock };
    assert_eq!(fixture.refresh(QUERY), 241 * 4 * 2);
    for _ in 0..3 {
        fixture.pass(STEP);
        assert_eq!(fixture.refresh(QUERY), 21 * 4 * 2);
    }
    fixture.evaluate(QUERY, START, END);
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
    fixture.source.append(&labels("a"), [Sample { ts: NOW - 90 * MINUTE + 1, value: 5.0 }]);
    let after_out_of_order = fixture.evaluate(QUERY, START, END);
    assert!(0 < after_out_of_order && after_out_of_order <= 4 * 5 * 2, "{after_out_of_order}");
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
}

#[test]
fn results_are_recomputed_when_a_partition_moves_to_another_worker() {
    let (fixture, movable) = movable();
    let whole = fixture.evaluate(QUERY, START, END);
    assert!(whole > 0);
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
    for owners in [["b", "b"], ["b", "a"], ["a", "b"], ["a", "a"]] {
        movable.place(owners);
        assert_eq!(fixture.evaluate(QUERY, START, END), whole, "{owners:?}");
        assert_eq!(fixture.evaluate(QUERY, START, END), 0, "{owners:?}");
    }
}

#[test]
fn a_worker_that_has_started_again_has_noted_nothing() {
    let (fixture, movable) = movable();
    let whole = fixture.evaluate(QUERY, START, END);
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
    movable.start(&[1, 3]);
    assert_eq!(fixture.evaluate(QUERY, START, END), whole);
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
}

#[test]
fn a_worker_that_reports_no_revision_is_replaced() {
    let (fixture, movable) = movable();
    let whole = fixture.evaluate(QUERY, START, END);
    // Restart without `b`.
    movable.start(&[1]);
    assert_eq!(fixture.evaluate(QUERY, START, END), whole);
    movable.start(&[]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let range = QueryRange { start_ms: START, end_ms: END, step: Duration::from_millis(STEP as u64) };
    let tenant = TenantId::anonymous();
    let requested = runtime.block_on(fixture.engine.range(&tenant, QUERY, range, QueryOptions::default()));
    assert!(matches!(requested, Err(QueryError::Worker { .. })));
}

#[test]
fn results_are_recomputed_when_all_partitions_become_local() {
    let source = filled();
    let clock = Arc::new(ManualClock::at(NOW));
    let owners = Mutex::default();
    let workers = Mutex::default();
    let movable = Arc::new(Movable { source: source.clone(), clock: Arc::clone(&clock), owners, workers });
    movable.place(["a", "b"]);
    movable.start(&[1, 2]);
    let engine = Engine::new(Arc::new(source.clone()), options(), Arc::clone(&clock) as _).unwrap();
    let here = Arc::new(AtHome { movable: Arc::clone(&movable) });
    let engine = engine.with_workers(here, movable.clone()).unwrap();
    let fixture = Fixture { engine, source, clock };
    let whole = fixture.evaluate(QUERY, START, END);
    assert_eq!(fixture.evaluate(QUERY, START, END), 0);
    for owners in [["a", "a"], ["a", "b"]] {
        movable.place(owners);
        assert_eq!(fixture.evaluate(QUERY, START, END), whole, "{owners:?}");
        assert_eq!(fixture.evaluate(QUERY, START, END), 0, "{owners:?}");
    }
}

/// The placement as seen from worker `a`.
#[derive(Debug)]
struct AtHome {
    movable: Arc<Movable>,
}

impl Placement for AtHome {
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let snapshot = self.movable.snapshot(partitions, lost)?;
        let is_here = |snapshot: &PlacementSnapshot| snapshot.shares().iter().all(|share| share.worker == worker("a"));
        Ok(snapshot.filter(|snapshot| !is_here(snapshot)))
    }

    fn local_worker(&self) -> Option<WorkerId> {
        Some(worker("a"))
    }
}

/// A node's local source that fails to read some of its partitions.
#[derive(Debug)]
struct Lacking {
    source: MemorySource,
    error: ReadError,
}

#[async_trait]
impl SeriesSource for Lacking {
    fn partitions(&self) -> usize {
        self.source.partitions()
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        self.source.partition_of(era, request)
    }

    async fn select(
        &self,
        _: &[ReadUnit],
        _: &SelectRequest,
        _: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        Err(self.error.clone())
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.source.track_changes(tracked, since).await
    }
}

#[test]
fn a_failed_local_read_is_retried_on_other_replicas() {
    let behind = ReadError::Elsewhere { partition: PartitionId(0), reason: "it catches up".into() };
    let series = "a".into();
    let file = "b".into();
    let damaged = ReadError::DamagedChunk { series, file, offset: 0, reason: "the disk cannot read it" };
    for error in [behind, damaged] {
        let source = filled();
        let clock = Arc::new(ManualClock::at(NOW));
        let owners = Mutex::default();
        let workers = Mutex::default();
        let movable = Arc::new(Movable { source: source.clone(), clock: Arc::clone(&clock), owners, workers });
        movable.place(["a", "a"]);
        movable.start(&[1, 2]);
        let lacking = Arc::new(Lacking { source: source.clone(), error });
        let engine = Engine::new(lacking, options(), Arc::clone(&clock) as _).unwrap();
        let here = Arc::new(AtHome { movable: Arc::clone(&movable) });
        let engine = engine.with_workers(here, movable.clone()).unwrap();
        let whole = Fixture { engine, source, clock }.evaluate(QUERY, START, END);
        assert!(whole > 0);
    }
}
