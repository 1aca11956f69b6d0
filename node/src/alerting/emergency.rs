//! Connects [emergency evaluation](pharos_emergency) to the node's peers, replicas, scrape jobs and rules.

mod peers;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_emergency::{Context, Host, Metrics, ScrapeSetup};
use pharos_model::supervisor::Need;
use pharos_model::{Layout, NodeId, TenantId};
use pharos_query::source::SeriesOverlay;
use pharos_rules::manager::RuleManager;
use pharos_rules::store::Store;
use pharos_storage::backup::KnockResponse;
use tokio::runtime::{Builder, Handle};

pub(crate) use self::peers::open_exchange;
use super::rules::{ClusterStore, OutageReads};
use super::tenants::Tenants;
use crate::App;
use crate::owned_runtime::OwnedRuntime;

/// The temporary head may borrow the memory of queries divided by this number. The rules need the rest.
const HEAD_MEMORY_DIVISOR: usize = 3;
/// Queries and scrapes run on their usual threads, so these only check inputs and expand templates.
const THREADS: usize = 2;

#[derive(Debug)]
struct NodeHost {
    store: ClusterStore,
    rules: Arc<RuleManager>,
    tenants: Tenants,
    /// The threads start with the first evaluation.
    threads: Mutex<Option<OwnedRuntime>>,
}

/// `store` is that of the rule files.
pub(crate) fn start(app: &App, store: ClusterStore, scraping: ScrapeSetup) -> prometheus::Result<()> {
    let metrics = Metrics::register(&app.registry)?;
    let node = &app.node;
    if node.member.is_none() || app.flags.node.is_only_alertmanager || app.flags.node.is_query_node() {
        return Ok(());
    }

    let rules = app.rules.manager().clone();
    let context = Context {
        is_enabled: app.flags.rules_run_in_emergency,
        host: Arc::new(NodeHost { store, rules, tenants: app.tenants.clone(), threads: Mutex::default() }),
        exchange: node.emergency.clone(),
        scraping,
        clock: app.clock.clone(),
        memory: app.memory.clone(),
        head_bytes_max: app.memory_shares.queries / HEAD_MEMORY_DIVISOR,
        alert_budget: node.alert_budget.clone(),
        lookback_ms: app.flags.query_lookback.as_millis() as i64,
        metrics,
    };

    app.tasks.spawn("emergency-evaluation", Need::Optional, Arc::new(context), pharos_emergency::run);
    Ok(())
}

impl Host for NodeHost {
    fn rule_managers(&self) -> Vec<(TenantId, Arc<RuleManager>)> {
        let mut managers = self.tenants.rule_managers();
        managers.push((TenantId::anonymous(), self.rules.clone()));
        managers
    }

    fn replicas(&self, tenant: &TenantId, overlay: Arc<dyn SeriesOverlay>) -> Arc<dyn Store> {
        let outage_reads = Some(Arc::new(OutageReads::new(overlay, self.layout(tenant))));
        Arc::new(ClusterStore { tenant: tenant.clone(), outage_reads, ..self.store.clone() })
    }

    fn layout(&self, tenant: &TenantId) -> Layout {
        self.store.layout_of(tenant)
    }

    fn knock(&self, nodes: BTreeSet<NodeId>) -> BoxFuture<'_, BTreeMap<NodeId, KnockResponse>> {
        self.store.node.store_monitor.knock(nodes)
    }

    fn runtime(&self) -> io::Result<Handle> {
        let mut threads = self.threads.lock();
        let threads = match &mut *threads {
            Some(threads) => threads,
            none => none.insert(OwnedRuntime::start_on(
                &*self.store.node.host,
                Builder::new_multi_thread().worker_threads(THREADS).thread_name("emergency"),
            )?),
        };
        Ok(threads.handle().clone())
    }
}
