//! A test cluster of workers over in-memory series, in which one worker may fail in the middle of each query. One
//! worker is reached in-process like a node's own worker, and the others through a byte transport.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result, exec_datafusion_err};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use pharos_model::partition::NoReplica;
use pharos_model::{Clock, PartitionId};

use super::{SplitSource, random};
use crate::distributed::{
    Bundle, BundleResponse, ByteStream, Channels, FixedPlacement, FragmentBatches, InProcess, Placement,
    PlacementSnapshot, PlannedFragment, Remote, Transport, Worker, WorkerId,
};
use crate::engine::{Engine, EngineOptions};
use crate::error::QueryError;
use crate::memory_source::MemorySource;
use crate::priority::Priority;
use crate::source::SeriesSource;

const WORKERS: usize = 3;
/// A failing worker sends fewer than this many batches before it dies.
const BATCHES_MAX: u64 = 3;
/// Maximum size of a chunk on the byte transport.
const WIRE_BYTES: usize = 1000;

/// Three workers over the partitions of a [`MemorySource`], with two replicas per partition. If worker failures are
/// enabled, it supports only one query at a time. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Cluster {
    memory: MemorySource,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    placement: FixedPlacement,
    own: InProcess,
    others: Remote,
    seed: u64,
    /// The state that decides which worker fails in each query, or `None` if workers never fail.
    victims: Option<Victims>,
}

#[derive(Debug, Default)]
struct Victims {
    queries: AtomicU64,
    deaths: AtomicU64,
    current: Mutex<Option<Victim>>,
}

/// The worker that dies in the current query, and when.
#[derive(Clone, Debug)]
struct Victim {
    worker: WorkerId,
    /// The number of batches that the worker sends before it dies.
    batches: u64,
    is_dead: bool,
}

impl Cluster {
    /// Creates a cluster. `seed` determines the boundaries between head and data files.
    pub fn new(memory: MemorySource, clock: &Arc<dyn Clock>, seed: u64) -> Self {
        Self::with_victims(memory, clock, seed, None)
    }

    /// Creates a cluster like [`Cluster::new`], but in every query one worker dies after a few batches and stays down
    /// until the next query.
    pub fn with_deaths(memory: MemorySource, clock: &Arc<dyn Clock>, seed: u64) -> Self {
        Self::with_victims(memory, clock, seed, Some(Victims::default()))
    }

    fn with_victims(memory: MemorySource, clock: &Arc<dyn Clock>, seed: u64, victims: Option<Victims>) -> Self {
        let ids: Vec<WorkerId> = (0..WORKERS).map(worker_id).collect();
        let holders = |partition: usize| [partition % WORKERS, (partition + 1) % WORKERS];
        let partitions = 0..memory.partitions();
        let replicas = partitions.clone().map(|p| holders(p).map(|worker| ids[worker].clone()).to_vec()).collect();
        let worker = |at: usize| {
            let held = partitions.clone().filter(|partition| holders(*partition).contains(&at)).collect();
            let source = SplitSource::new(memory.clone(), held, random(seed, at as u64));
            (ids[at].clone(), Worker::new(Arc::new(source), Arc::clone(clock), at as u64))
        };
        let workers: BTreeMap<_, _> = (0..WORKERS).map(worker).collect();
        let own = InProcess::new(workers.clone().into_iter().take(1));
        let others = Remote(Arc::new(Wires(workers)));
        let state = State { placement: FixedPlacement { replicas, local_worker: None }, own, others, seed, victims };
        Self { memory, state: Arc::new(state) }
    }

    /// Returns an engine over this cluster that has no series of its own.
    pub fn engine(&self, options: EngineOptions, clock: Arc<dyn Clock>) -> Result<Engine, QueryError> {
        let nothing = Arc::new(MemorySource::new(self.memory.partitions()));
        Engine::new(nothing, options, clock)?.with_workers(Arc::new(self.clone()), Arc::new(self.clone()))
    }

    /// Returns the number of worker failures so far.
    pub fn deaths(&self) -> u64 {
        self.state.victims.as_ref().map_or(0, |victims| victims.deaths.load(Ordering::Relaxed))
    }
}

fn worker_id(at: usize) -> WorkerId {
    WorkerId::new(&format!("worker-{at}")).expect("letters, digits and a dash")
}

impl Placement for Cluster {
    /// Returns the placement. A call without lost workers marks the start of a new query.
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        if let (Some(victims), []) = (&self.state.victims, lost) {
            let drawn = random(self.state.seed, victims.queries.fetch_add(1, Ordering::Relaxed));
            let worker = worker_id(drawn as usize % WORKERS);
            let batches = (drawn >> 32) % BATCHES_MAX;
            *victims.current.lock() = Some(Victim { worker, batches, is_dead: false });
        }
        self.state.placement.snapshot(partitions, lost)
    }

    fn local_worker(&self) -> Option<WorkerId> {
        self.state.placement.local_worker()
    }
}

#[async_trait]
impl Channels for Cluster {
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> Result<FragmentBatches> {
        self.check(worker)?;
        let batches = self.transport_to(worker).run(worker, fragment).await?;
        let cluster = self.clone();
        let worker = worker.clone();
        Ok(batches.map(move |batch| cluster.sent(&worker, batch)).boxed())
    }

    async fn run_bundle(&self, worker: &WorkerId, priority: Priority, bundle: Bundle) -> Result<BundleResponse> {
        self.check(worker)?;
        let response = self.transport_to(worker).run_bundle(worker, priority, bundle).await;
        self.sent(worker, response)
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        self.check(worker)?;
        self.transport_to(worker).call(worker, request).await
    }
}

/// An in-process stand-in for the network.
#[derive(Debug)]
struct Wires(BTreeMap<WorkerId, Worker>);

#[async_trait]
impl Transport for Wires {
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.0[worker].respond(&request).await)
    }

    async fn stream(&self, worker: &WorkerId, _: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        let pieces = self.0[worker].serve(&request).await?;
        // Split the chunks and drop empty ones, as a real transport may.
        let cut = |piece: Result<Bytes, String>| match piece {
            Ok(piece) => piece.chunks(WIRE_BYTES).map(|part| Ok(Bytes::copy_from_slice(part))).collect(),
            Err(reason) => vec![Err(reason)],
        };
        Ok(pieces.flat_map(move |piece| stream::iter(cut(piece))).boxed())
    }
}

impl Cluster {
    fn transport_to(&self, worker: &WorkerId) -> &dyn Channels {
        if *worker == worker_id(0) { &self.state.own } else { &self.state.others }
    }

    /// Fails if the worker is dead.
    fn check(&self, worker: &WorkerId) -> Result<()> {
        let current = self.state.victims.as_ref().map(|victims| victims.current.lock());
        match current.as_deref() {
            Some(Some(victim)) if victim.is_dead && victim.worker == *worker => Err(dead()),
            _ => Ok(()),
        }
    }

    /// Passes on a batch or a response that a worker is about to send, or returns an error if the worker dies at this point.
    fn sent<T>(&self, worker: &WorkerId, batch: Result<T>) -> Result<T> {
        let Some(victims) = &self.state.victims else { return batch };
        let mut current = victims.current.lock();
        let Some(victim) = current.as_mut().filter(|victim| victim.worker == *worker) else { return batch };
        match victim.batches.checked_sub(1) {
            Some(fewer) if !victim.is_dead => victim.batches = fewer,
            _ => {
                if !std::mem::replace(&mut victim.is_dead, true) {
                    victims.deaths.fetch_add(1, Ordering::Relaxed);
                }
                return Err(dead());
            }
        }
        batch
    }
}

fn dead() -> DataFusionError {
    exec_datafusion_err!("connection reset")
}
