//! Opens a node: its Raft groups and their stores, the object store, the read and write paths, and the maintenance
//! tasks.

mod maintenance;
mod paths;
mod storage;

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_cluster::agreed_clock::AgreedClock;
use pharos_cluster::member::Phase;
use pharos_maintenance::open_error::OpenError;
use pharos_maintenance::retention::Retention;
use pharos_memory::MemoryBudget;
use pharos_model::{Clock, Supervisor};
use pharos_query::QueryRuntimes;
use pharos_replica::config::NodeConfig;
use pharos_replica::host::Host;
use pharos_replica::peers::Handlers;
use pharos_replica::tasks::Tasks;
use prometheus::Registry;
use tokio::sync::watch;

use self::paths::{ReadPath, WritePath};
use self::storage::Storage;
use crate::Node;
use crate::memory_budget::MemoryShares;
use crate::read::peer_handlers::{serve_lookups, serve_worker};

/// The resources that a node shares with the rest of the process.
#[derive(Clone, Debug)]
pub struct NodeContext {
    pub host: Arc<dyn Host>,
    /// The clock of the process. The node compares it with the clocks of its peers.
    pub clock: Arc<AgreedClock>,
    pub registry: Registry,
    /// Restarts the node's tasks when they fail.
    pub supervisor: Supervisor,
    pub query_runtimes: QueryRuntimes,
    /// The memory budget for the requests of this node's clients and of other nodes' clients.
    pub memory: MemoryBudget,
    pub shares: MemoryShares,
    /// Receives the progress of bootstrapping or joining a cluster.
    pub phase: watch::Sender<Phase>,
    /// The address on which the HTTP server listens.
    pub web: SocketAddr,
}

impl Node {
    /// Opens or initializes the storage path, and joins the cluster if one is configured. When this returns, every
    /// write that was ever acknowledged can be queried.
    pub async fn open(config: &NodeConfig, retention: Retention, context: NodeContext) -> Result<Arc<Self>, OpenError> {
        let handlers = Arc::new(Handlers::default());
        pharos_maintenance::import::serve_probes(&handlers);
        let storage = Box::pin(Storage::open(config, &context, &handlers)).await?;

        let tasks = Tasks::new(context.supervisor.clone());
        let reads = ReadPath::open(config, &context, &storage.local)?;
        let writes = WritePath::open(config, &context, &storage, &tasks)?;

        pharos_replica::serve_peers(&handlers, &storage.local);
        pharos_write::serve_peers(&handlers, &writes.guard, &writes.usage);
        pharos_maintenance::serve_peers(&handlers, &storage.local);
        serve_lookups(&handlers, &storage.local, &context.memory);
        serve_worker(&handlers, &reads.worker, context.query_runtimes.clone());

        let admin = maintenance::start(config, &context, &storage, &writes, retention, &tasks)?;
        let eras = maintenance::start_eras(config, &context, &storage, &writes, &tasks);

        let Storage { local, member, store_monitor, is_restored, .. } = storage;
        let ReadPath { source, partial_reads, worker } = reads;
        let WritePath { router, guard, limits, usage, sources, gaps } = writes;
        let clock: Arc<dyn Clock> = context.clock;
        Ok(Arc::new(Self {
            host: context.host,
            cores: config.cores,
            eras,
            admin,
            guard,
            limits,
            sources,
            usage,
            tasks,
            store_monitor,
            is_restored,
            known_tenants: Default::default(),
            dropping: crate::dropping::Dropping::default(),
            old_history: crate::old_history::OldHistory::default(),
            deadlines: pharos_overload::Deadlines::default(),
            emergency: crate::alerting::emergency::open_exchange(
                local.clone(),
                clock.clone(),
                gaps.tracker.clone(),
                &handlers,
            ),
            gaps,
            input_differences: Mutex::default(),
            rule_document_problems: Mutex::default(),
            lasting_faults: Mutex::default(),
            alert_budget: crate::alerting::budget::open(&context.shares, local.locator.clone()),
            cluster: local.cluster.clone(),
            member,
            local,
            handlers,
            router,
            source,
            partial_reads,
            worker,
            supervisor: context.supervisor,
            clock,
        }))
    }
}
