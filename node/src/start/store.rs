//! The first phase of the start: divides the memory, starts the query threads, and opens the replicated store.

use std::sync::Arc;

use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics};
use pharos_maintenance::retention::Retention;
use pharos_memory::MemoryBudget;
use pharos_model::fixed_bound::FixedBound;
use pharos_model::{Clock, Supervisor};
use prometheus::Registry;

use super::ProcessContext;
use crate::flags::ServerFlags;
use crate::query_threads::QueryThreads;
use crate::start_error::StartError;
use crate::{MemoryShares, Node, NodeContext, cluster_move, process_metrics};

/// The open node, and what all services on top of it share.
pub(super) struct OpenStore {
    pub(super) node: Arc<Node>,
    /// Follows the cluster's agreed time.
    pub(super) clock: Arc<dyn Clock>,
    pub(super) registry: Registry,
    pub(super) shares: MemoryShares,
    /// The budget of queries.
    pub(super) memory: MemoryBudget,
    pub(super) query_threads: QueryThreads,
}

impl OpenStore {
    /// Opens the node. If it is moving to another cluster, `flags` are changed to name that cluster.
    pub(super) async fn open(
        flags: &mut ServerFlags,
        system_clock: Arc<dyn Clock>,
        process: &ProcessContext,
    ) -> Result<Self, StartError> {
        let registry = process.registry.clone();
        process_metrics::register(&registry)?;
        FixedBound::register(&registry)?;

        let agreed_clock = Arc::new(AgreedClock::new(system_clock, ClockMetrics::register(&registry)?));
        let clock: Arc<dyn Clock> = agreed_clock.clone();
        let retention = Retention::new(&flags.node);
        retention.register(&registry)?;

        let query_threads = QueryThreads::start(&*process.host, flags.node.cores).map_err(StartError::Threads)?;
        let shares = MemoryShares::of(flags);
        shares.publish(&registry)?;
        let memory = MemoryBudget::new(shares.queries);
        registry.register(Box::new(memory.metrics().clone()))?;

        let context = NodeContext {
            host: process.host.clone(),
            clock: agreed_clock,
            registry: registry.clone(),
            supervisor: Supervisor::register(&registry, clock.clone(), tokio::time::sleep)?,
            query_runtimes: query_threads.runtimes(),
            memory: memory.clone(),
            shares,
            phase: process.phase.clone(),
            web: process.web,
        };
        cluster_move::resume(&mut flags.node).map_err(StartError::Move)?;
        let node = Box::pin(Node::open(&flags.node, retention, context)).await?;
        node.cluster.set_alerts_dry_run(flags.alertmanager.is_dry_run);

        Ok(Self { node, clock, registry, shares, memory, query_threads })
    }
}
