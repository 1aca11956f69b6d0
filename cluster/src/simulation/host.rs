//! A simulated host: its disk, and the member process that runs on it.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{LocalBoxFuture, join, join3};
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_fs::sim::Sim;
use pharos_model::causes::with_causes;
use pharos_model::time::TimestampMs;
use pharos_model::{Clock, NodeId, PartitionId};
use pharos_rpc::metrics::RpcMetrics;
use pharos_rpc::options::RpcOptions;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};
use pharos_rpc::tls::Security;
use pharos_wal::LogOptions;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::sleep;

use super::clients::Client;
use super::growth;
use super::history::History;
use super::network::Wire;
use super::store::ElementList;
use crate::agreed_clock::{AgreedClock, ClockFile, ClockMetrics};
use crate::bootstrap::BootstrapFlags;
use crate::checkpoint::{CatchUpWindow, CheckpointPolicy};
use crate::controller::ControllerLimits;
use crate::group::RestoredStateMachine;
use crate::member::{Member, MemberError, MemberOptions, MemberTimes};
use crate::meta::MemberChange;
use crate::metrics::{ControllerMetrics, Metrics};
use crate::node::tests::supervisor;
use crate::node::{ClusterOptions, NewIds, NodeOptions, OpenPartition};
use crate::proposer::ProposerOptions;
use crate::raft::RaftTimes;

pub(super) type Stores = Arc<Mutex<BTreeMap<PartitionId, Arc<ElementList>>>>;

pub(super) type Job = Box<dyn FnOnce(Arc<Member>) -> LocalBoxFuture<'static, ()> + Send>;

/// A host's clock: the simulated time plus its offsets.
#[derive(Debug, Default)]
pub(super) struct HostClock {
    /// The global simulated time, in milliseconds.
    pub now_ms: Arc<AtomicU64>,
    /// The offset of this host's wall clock, in milliseconds.
    pub off_ms: AtomicI64,
    /// An additional offset that applies to all hosts.
    pub all_off_ms: Arc<AtomicI64>,
}

impl HostClock {
    fn error_ms(&self) -> i64 {
        self.off_ms.load(Ordering::SeqCst) + self.all_off_ms.load(Ordering::SeqCst)
    }
}

impl Clock for HostClock {
    fn now_ms(&self) -> TimestampMs {
        self.now_ms.load(Ordering::SeqCst) as TimestampMs + self.error_ms()
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::SeqCst))
    }
}

/// State shared by all hosts of a run.
#[derive(Clone)]
pub(super) struct Shared {
    pub seed: u64,
    /// The number of partitions that the cluster is created with, and the number that it should grow to.
    pub partitions: u16,
    pub wanted_partitions: Arc<AtomicU16>,
    pub history: Arc<Mutex<History>>,
    /// Whether the clients should run.
    pub works: watch::Receiver<bool>,
}

/// A simulated host. Clones refer to the same host.
#[derive(Clone)]
pub(super) struct SimHost(pub Arc<Inner>);

pub(super) struct Inner {
    pub name: String,
    pub clock: Arc<HostClock>,
    pub certificate_has_expired: Arc<AtomicBool>,
    pub state: Mutex<State>,
    shared: Shared,
}

#[derive(Default)]
pub(super) struct State {
    pub disk: Option<Sim>,
    pub flags: BootstrapFlags,
    /// Number of times that a process has been started on this host.
    pub started: u64,
    /// The member of the running process, once it is open.
    pub member: Option<Arc<Member>>,
    /// The agreed clock of the running process.
    pub agreed_clock: Option<Arc<AgreedClock>>,
    /// Whether a process started with a wrong clock and no saved clock state, so that it could not have known the true
    /// time.
    pub began_wrong: bool,
    pub stores: Stores,
    /// The queued operator actions for this host.
    pub operator_actions: VecDeque<MemberChange>,
    /// Work that a test runs on this host. It is taken when it starts.
    pub job: Option<Job>,
    /// The metrics of the running process's connections.
    pub rpc_metrics: Registry,
    /// The reason why the process exited by itself.
    pub ended: Option<Ended>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// The node was rejected and must not be restarted.
    Refused(String),
    /// The node learned while running that it had been removed.
    Removed,
    /// The node failed and should be restarted.
    Failed(String),
}

impl SimHost {
    pub(super) fn new(name: String, flags: BootstrapFlags, clock: Arc<HostClock>, shared: Shared) -> Self {
        let state = Mutex::new(State { disk: Some(Sim::new()), flags, ..State::default() });
        Self(Arc::new(Inner { name, clock, certificate_has_expired: Arc::default(), state, shared }))
    }

    pub(super) fn disk(&self) -> Sim {
        self.0.state.lock().disk.clone().expect("a host has a disk")
    }

    pub(super) fn member(&self) -> Option<Arc<Member>> {
        self.0.state.lock().member.clone()
    }

    pub(super) fn id(&self) -> Option<NodeId> {
        self.member().map(|member| member.node().node_id())
    }

    /// Runs one process from its start until it exits.
    pub(super) async fn live(self) {
        let (disk, flags, stores, process) = {
            let mut state = self.0.state.lock();
            state.started += 1;
            (state.stores, state.rpc_metrics) = Default::default();
            (state.disk.clone().expect("a host has a disk"), state.flags.clone(), state.stores.clone(), state.started)
        };
        let random = fastrand::Rng::with_seed(self.0.shared.seed ^ hash(&self.0.name) ^ (process << 40));
        let mut seeds = random.clone();
        disk.set_latency(Duration::from_micros(100), Duration::from_millis(4), seeds.u64(..));
        let options = self.options(flags, &disk, &mut seeds);
        let open = opener(&disk, &stores);
        let clock_file = ClockFile::new(Arc::new(disk.clone()), Path::new("/node"), Arc::clone(&options.clock));
        self.begin_clock(&clock_file, &options.clock);
        let member = match Member::start(Arc::new(disk), Path::new("/node"), open, options).await {
            Ok(member) => Arc::new(member),
            Err(error @ (MemberError::Refused { .. } | MemberError::OtherCluster { .. })) => {
                return self.end(Ended::Refused(error.to_string()));
            }
            Err(error) => return self.end(Ended::Failed(with_causes(&error))),
        };
        self.0.state.lock().member = Some(Arc::clone(&member));
        let client = |seed| Client {
            member: Arc::clone(&member),
            stores: Arc::clone(&stores),
            history: Arc::clone(&self.0.shared.history),
            clock: Arc::clone(&self.0.clock) as Arc<dyn Clock>,
            random: fastrand::Rng::with_seed(seed),
        };
        let first = client(seeds.u64(..));
        let second = client(seeds.u64(..));
        let third = client(seeds.u64(..));
        let fourth = client(seeds.u64(..));
        let clients = async {
            let adding = join(first.add_elements(), second.add_elements());
            join(adding, join(third.read_elements(), fourth.write_documents())).await
        };
        let mut works = self.0.shared.works.clone();
        let working = async {
            tokio::select! {
                biased;
                _ = works.wait_for(|works| !works) => std::future::pending().await,
                _ = clients => {}
            }
        };
        let growing = growth::run(member.node(), &self.0.shared.wanted_partitions);
        tokio::select! {
            biased;
            reason = member.node().failed() => self.end(Ended::Failed(reason)),
            () = member.removed() => self.end(Ended::Removed),
            () = clock_file.run() => {}
            _ = join3(working, self.carry_out_orders(&member), growing) => {}
        }
    }

    fn end(&self, ended: Ended) {
        let mut state = self.0.state.lock();
        (state.ended, state.member, state.agreed_clock) = (Some(ended), None, None);
    }

    fn begin_clock(&self, clock_file: &ClockFile, clock: &Arc<AgreedClock>) {
        let kept = clock_file.load();
        let mut state = self.0.state.lock();
        state.began_wrong |= kept.is_none() && self.0.clock.error_ms() != 0;
        state.agreed_clock = Some(Arc::clone(clock));
        clock.begin(kept);
    }

    async fn carry_out_orders(&self, member: &Arc<Member>) {
        loop {
            sleep(Duration::from_millis(100)).await;
            let order = self.0.state.lock().operator_actions.pop_front();
            if let Some(order) = order {
                // The result is ignored, because the simulation checks the outcome in the metadata.
                drop(member.change_members(order).await);
            }
            let job = self.0.state.lock().job.take();
            if let Some(job) = job {
                job(Arc::clone(member)).await;
            }
        }
    }

    fn options(&self, flags: BootstrapFlags, disk: &Sim, random: &mut fastrand::Rng) -> MemberOptions {
        let ms = Duration::from_millis;
        let metrics = ClockMetrics::register(&Registry::new()).expect("a new registry has no metrics");
        let clock = Arc::new(AgreedClock::new(Arc::clone(&self.0.clock) as _, metrics));
        let times = RaftTimes { heartbeat: ms(150), election_min: ms(600), election_max: ms(1200) };
        let removing = disk.clone();
        let remove = move |partition| {
            for path in ElementList::paths(partition) {
                match removing.remove_file(&path) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
                    // Delete the file durably, so that a power loss cannot bring it back.
                    _ => removing.delete(&path),
                }
            }
            Ok(())
        };
        let node = NodeOptions {
            partitions: self.0.shared.partitions,
            fresh: NewIds { node: NodeId(random.u64(1..) >> 16), cluster: u128::from(random.u64(..)) << 64 | 7 },
            log: LogOptions {
                segment_bytes: 64 << 10,
                first_segment_bytes: 64 << 10,
                record_bytes_max: 16 << 10,
                retry_interval: ms(50),
                // A tiny cache, so that most entries are read back from disk.
                cache_bytes_max: 512,
                ..LogOptions::default()
            },
            proposer: ProposerOptions { entry_bytes_max: 8 << 10, timeout: ms(5000), ..ProposerOptions::default() },
            checkpoints: CheckpointPolicy {
                group_bytes_max: 4 << 10,
                age_max: Duration::from_secs(20),
                log_bytes_max: 256 << 10,
                retry_after: Duration::from_secs(2),
                tick: ms(500),
                window: CatchUpWindow { bytes_max: 128 << 10, age_max: Duration::from_secs(30) },
                ..CheckpointPolicy::default()
            },
            leader_wait_max: Duration::from_secs(600),
            drain_max: ms(200),
            cluster: ClusterOptions { remove: Arc::new(remove), times, ..ClusterOptions::alone() },
            supervisor: supervisor(Arc::clone(&clock) as _),
            clock: Arc::clone(&clock) as _,
            metrics: Metrics::register(&Registry::new()).expect("a new registry has no metrics"),
        };
        MemberOptions {
            is_query_node: false,
            listen: flags.address.clone(),
            flags: BootstrapFlags { process: random.u64(..), ..flags },
            http: String::new(),
            zone: String::new(),
            node,
            clock,
            limits: ControllerLimits {
                lag_entries_max: 20,
                move_silence_max: Duration::from_secs(20),
                repair_after: Some(Duration::from_secs(5)),
                ..ControllerLimits::default()
            },
            times: MemberTimes {
                probe: ms(300),
                round: ms(300),
                retry: ms(300),
                admission: ms(5000),
                alone_after: None,
            },
            security: Security::Plain,
            certificates: None,
            read_store_proof: Arc::new(|| Box::pin(async { crate::member::StoreProof::Unclaimed })),
            configuration: None,
            transport: Arc::new(Wire { has_expired: Arc::clone(&self.0.certificate_has_expired) }),
            rpc: RpcOptions { silence_max: ms(2500), ..RpcOptions::default() },
            rpc_metrics: RpcMetrics::register(&self.0.state.lock().rpc_metrics).expect("a new registry has no metrics"),
            metrics: ControllerMetrics::register(&Registry::new()).expect("a new registry has no metrics"),
            gossip: None,
            embedder: Arc::new(NoApplication),
            seed: random.u64(..),
            start_phase: watch::Sender::default(),
        }
    }
}

fn opener(disk: &Sim, stores: &Stores) -> OpenPartition {
    let disk = disk.clone();
    let stores = Arc::clone(stores);
    Arc::new(move |partition| {
        let (machine, raft_state) = ElementList::open(&disk, partition)?;
        stores.lock().insert(partition, Arc::clone(&machine));
        Ok(RestoredStateMachine { machine, raft_state })
    })
}

/// Hashes a host name, to give each host a different seed.
fn hash(name: &str) -> u64 {
    name.bytes().fold(0, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// An application service without any methods.
struct NoApplication;

fn no_method() -> CallError {
    CallError::Rejected { reason: "no such method".to_owned() }
}

#[async_trait]
impl Service for NoApplication {
    async fn call(&self, _: NodeId, _: Method, _: Bytes) -> Result<Bytes, CallError> {
        Err(no_method())
    }

    async fn upload(&self, _: NodeId, _: Method, _: Bytes, _: ByteStream) -> Result<Bytes, CallError> {
        Err(no_method())
    }

    async fn download(&self, _: NodeId, _: Method, _: Bytes) -> Result<ByteStream, CallError> {
        Err(no_method())
    }
}
