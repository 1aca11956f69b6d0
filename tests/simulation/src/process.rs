//! One process: a real [`Node`] and its query engine, from their start until they stop or are killed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::SeriesHandle;
use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics};
use pharos_config::Config;
use pharos_ingest::receive::MetadataStore;
use pharos_maintenance::retention::Retention;
use pharos_memory::MemoryBudget;
use pharos_model::Supervisor;
use pharos_model::causes::with_causes;
use pharos_node::flags::ServerFlags;
use pharos_node::usage::Reads;
use pharos_node::views::ClusterViews;
use pharos_node::{DeletionTasks, LookupGate, MemoryShares, Node, NodeContext, client_context};
use pharos_query::QueryRuntimes;
use pharos_query::{Engine, EngineOptions};
use pharos_replica::applied_version::AppliedVersion;
use pharos_replica::tasks::Tasks;
use pharos_watch::Latest;
use pharos_write::tenant_limits;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::host::SimHost;
use crate::network::Link;
use crate::plan::Sender;

pub(crate) struct Process {
    pub host: Arc<SimHost>,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    server: Option<Arc<Server>>,
    /// The reason why the process has ended by itself.
    failure: Option<String>,
}

/// A node that is ready for requests.
pub(crate) struct Server {
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    pub reads: Arc<Reads>,
    pub views: Arc<ClusterViews>,
    /// The handles of series by sender and instance, as the receiver of remote write would cache them.
    pub handles: Mutex<BTreeMap<(Sender, u8), SeriesHandle>>,
    tasks: Tasks,
}

impl Process {
    pub(crate) fn start(host: Arc<SimHost>, flags: ServerFlags, window: Duration) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let own_host = host.clone();
        let own_state = state.clone();
        let task = tokio::task::spawn_local(async move {
            let failure = match Box::pin(Server::open(own_host, &flags, window)).await {
                Ok(server) => server.run(&own_state).await,
                Err(error) => with_causes(&*error),
            };
            own_state.lock().failure = Some(failure);
        });
        Self { host, state, task }
    }

    /// Returns the server once it is ready. Fails if the process has ended.
    pub(crate) fn server(&self) -> Result<Option<Arc<Server>>, String> {
        let state = self.state.lock();
        state.failure.clone().map_or_else(|| Ok(state.server.clone()), Err)
    }

    /// Cuts the process off from the network and the stores. The caller must take its disk away too. The tasks of one
    /// process cannot be dropped together, so the node then shuts down where nobody sees it.
    pub(crate) fn kill(self) {
        self.host.link.send_replace(Link::Dead);
        self.task.abort();
        if let Some(server) = self.state.lock().server.take() {
            tokio::spawn(async move { server.close().await });
        }
    }

    /// Shuts down as after SIGTERM.
    pub(crate) async fn stop(self) {
        self.task.abort();
        let server = self.state.lock().server.take();
        if let Some(server) = server {
            server.tasks.shutdown().await;
            server.node.leave().await;
            server.reads.finish_recording().await;
            server.close().await;
        }
        self.kill();
    }
}

impl Server {
    async fn open(
        host: Arc<SimHost>,
        flags: &ServerFlags,
        window: Duration,
    ) -> Result<Arc<Self>, Box<dyn std::error::Error + Send + Sync>> {
        let registry = Registry::new();
        let shares = MemoryShares::of(flags);
        let clock = Arc::new(AgreedClock::new(host.world.clock.clone(), ClockMetrics::register(&registry)?));
        let memory = MemoryBudget::new(shares.queries);
        let context = NodeContext {
            host,
            clock: clock.clone(),
            supervisor: Supervisor::register(&registry, clock.clone(), sleep)?,
            registry: registry.clone(),
            query_runtimes: QueryRuntimes::shared(&Handle::current()),
            memory: memory.clone(),
            shares,
            phase: watch::Sender::default(),
            web: SocketAddr::from(([0, 0, 0, 0], 9090)),
        };
        let node = Box::pin(Node::open(&flags.node, Retention::new(&flags.node), context)).await?;
        node.retention().apply(&Config::default());
        node.router().set_out_of_order_window(window);
        let views =
            Arc::new(ClusterViews::new(node.clone(), PathBuf::new(), client_context(clock.clone()), &registry)?);
        let lookups = Arc::new(LookupGate::new(flags, memory.clone(), &registry)?);
        let reads = Arc::new(Reads::new(node.clone(), lookups, flags, &registry)?);
        let mut engine = Engine::new(node.source().clone(), EngineOptions { memory, ..Default::default() }, clock)?;
        if let Some((placement, channels)) = node.workers() {
            engine = engine.with_workers(placement, channels)?;
        }
        let engine = Arc::new(engine.with_observer(reads.clone()).with_views(views.clone()));
        let tasks = Tasks::new(node.supervisor().clone());
        reads.start_recording(&tasks);
        let metadata = Arc::new(MetadataStore::new(0));
        let delete_delay = flags.node.object_delete_delay;
        DeletionTasks { node: node.clone(), engine: engine.clone(), metadata, delete_delay }
            .start(&tasks, &registry)?;
        Ok(Arc::new(Self { node, engine, reads, views, handles: Mutex::default(), tasks }))
    }

    async fn close(&self) {
        self.tasks.shutdown().await;
        self.node.close().await;
    }

    /// Follows the limits of tenants and the drop rules until the node has to exit, and returns the reason.
    async fn run(self: Arc<Self>, state: &Mutex<State>) -> String {
        state.lock().server = Some(self.clone());
        let node = &self.node;
        let limits = AppliedVersion::default();
        let mut documents = self.node.meta().documents();
        loop {
            tenant_limits::apply_new_version(&limits, &documents.latest(), node.limits(), node.router(), None);
            node.follow_drop_rules();
            tokio::select! {
                Ok(()) = documents.changed() => {}
                reason = node.log_failed() => return reason,
                error = node.store_is_newer() => return with_causes(&error),
                () = node.removed() => return "it was removed from the cluster".to_owned(),
            }
        }
    }
}
