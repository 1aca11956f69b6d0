//! The memory guard, which keeps the heads of all replicas within their nodes' budgets by refusing new series. See
//! `docs/adr/0022-memory-guard.md`.
//!
//! - `report` is what a node tells the others about its heads, and `exchange` fetches it.
//! - `offenders` decides which metrics and tenants grow too fast.
//! - `hold` decides whether new series wait for ended ones to be released.
//! - `plan` turns the reports into refusals and a ceiling for each partition.
//! - `existing` tells new series from existing ones, which are never refused.
//! - `counts` counts a tenant's series for its limits, which the router applies together with the plan.
//!
//! Invariant: nothing here changes a head. A series is refused before it is proposed, or by the ceiling in its record.

mod counts;
mod exchange;
mod existing;
mod hold;
mod metrics;
mod offenders;
mod plan;
mod report;
#[cfg(test)]
mod test_plan;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_cluster::liveness::Liveness;
use pharos_model::{Clock, NodeId, PartitionId, TenantId, TimestampMs};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::partition::{LargestMetric, Partition};
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

pub use crate::offender::Offender;
use crate::series_limit::GrowthWatch;
use hold::Hold;
use metrics::GuardMetrics;
use offenders::OffenderTracker;
pub use plan::{Plan, Scope};
use report::{Ending, Load, METRICS_FROM, METRICS_UNTIL, Report};

/// Minimum time between two estimates of the allocated memory, which visit every head.
const ESTIMATE_EVERY: Duration = Duration::from_secs(1);
/// Interval between searches for silent series, which visit every series. While memory is short, it is that of estimates.
const SWEEP_EVERY: Duration = Duration::from_secs(10);
/// After this time, only the limit of a peer's report still counts. A node that is down stays protected, because it has
/// to load all series when it returns.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);

type Stores = [(PartitionId, Arc<Partition>)];

/// Measures the heads of this node, and publishes the plan by which it admits new series.
#[derive(Debug)]
pub struct MemoryGuard {
    local: Arc<LocalPartitions>,
    liveness: Liveness,
    clock: Arc<dyn Clock>,
    limit_bytes: AtomicU64,
    holds_live_series: AtomicBool,
    state: Mutex<State>,
    /// Finds the offenders of tenants' limits, which the reports carry too.
    pub(crate) growth: Mutex<GrowthWatch>,
    plan: watch::Sender<Arc<Plan>>,
    /// Notified when a write waits for the next plan.
    wanted: Notify,
    rounds: watch::Sender<Rounds>,
    metrics: GuardMetrics,
}

/// The numbers of the newest exchanges of reports that have begun and finished.
#[derive(Debug, Default)]
struct Rounds {
    begun: u64,
    finished: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The latest report of each peer, and the monotonic time at which it arrived.
    peers: BTreeMap<NodeId, (Report, Duration)>,
    uncharged_bytes: HashMap<PartitionId, u64>,
    estimated_at: Option<Duration>,
    swept_at: Duration,
    ending: BTreeMap<u16, Ending>,
    offenders: OffenderTracker,
    hold: Hold,
}

impl MemoryGuard {
    /// Creates the guard and takes its first measurement. `limit_bytes` is the budget for this node's heads.
    pub fn new(
        local: Arc<LocalPartitions>,
        liveness: Liveness,
        clock: Arc<dyn Clock>,
        limit_bytes: u64,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let state = Mutex::default();
        let plan = watch::Sender::default();
        let wanted = Notify::new();
        let metrics = GuardMetrics::register(registry)?;
        let guard = Self {
            local,
            liveness,
            clock,
            limit_bytes: limit_bytes.into(),
            holds_live_series: AtomicBool::new(false),
            state,
            growth: Mutex::default(),
            plan,
            wanted,
            rounds: watch::Sender::default(),
            metrics,
        };

        guard.measure(Vec::new());
        Ok(Arc::new(guard))
    }

    /// Changes the budget for this node's heads, from the next measurement on.
    pub fn set_limit(&self, bytes: u64) {
        self.limit_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn plan(&self) -> Arc<Plan> {
        self.plan.latest()
    }

    /// Returns the part of its budget for heads that the fullest node uses.
    pub fn usage_ratio(&self) -> f64 {
        self.plan().ratio()
    }

    /// Requests a measurement for `samples` that a ceiling has held back, and waits for a plan from reports that were
    /// requested after this call. An earlier one may lack part of the caller's series, and give their room away again.
    pub(crate) async fn next_plan(&self, samples: usize) {
        self.metrics.delayed.inc_by(samples as u64);
        let mut rounds = self.rounds.subscribe();
        let begun = rounds.peek(|rounds| rounds.begun);
        self.wanted.notify_one();
        rounds.wait_for(|rounds| rounds.finished > begun).await.expect("the guard holds the sender");
    }

    /// Records that a request which waits for a release also has samples of existing series.
    pub(crate) fn note_held_live_series(&self) {
        self.holds_live_series.store(true, Ordering::Relaxed);
    }

    pub fn count_refused(&self, scope: Scope, samples: usize) {
        self.metrics.refused.with_label_values(&[scope.name()]).inc_by(samples as u64);
    }

    /// Returns what the users of a tenant should know about refused series, and the time since which any are refused.
    pub fn notice(&self, tenant: &TenantId) -> Option<(String, TimestampMs)> {
        let plan = self.plan();
        plan.notice(tenant).zip(plan.refusing_since_ms)
    }

    /// Takes in the new reports of peers, measures the local heads and publishes a plan. Returns this node's report.
    /// It may block briefly.
    fn measure(&self, reports: Vec<(NodeId, Report)>) -> Report {
        let own_id = self.local.cluster.node_id();
        let stores = self.local.stores.all();
        let topology = self.local.cluster.meta().topology().latest();
        let mut state = self.state.lock();
        let now = self.clock.monotonic();
        let now_ms = self.clock.now_ms();
        stores.iter().for_each(|(_, store)| store.set_clock(now, now_ms));
        state.peers.extend(reports.into_iter().map(|(node, report)| (node, (report, now))));
        state.peers.retain(|node, _| topology.current_members().any(|member| member.spec.id == *node));
        for (report, _) in state.peers.values_mut().filter(|(_, at)| now.saturating_sub(*at) > REPORT_AGE_MAX) {
            *report = Report { limit_bytes: report.limit_bytes, ..Report::default() };
        }
        let is_short = self.usage_ratio() >= METRICS_UNTIL;
        // This precedes the sizes, so that a release in between cannot make ended series look live.
        state.find_ending(&stores, is_short, now);
        // A follower that lags finds all series silent.
        state.ending.retain(|id, _| self.local.owner(PartitionId(*id)).is_some());
        let mut own = Report {
            ending: state.ending.clone(),
            limit_bytes: self.limit_bytes.load(Ordering::Relaxed),
            uncharged_bytes: state.estimate_uncharged(&stores, now),
            partitions: stores.iter().map(|(id, store)| (id.0, store.charged_bytes())).collect(),
            ..Report::default()
        };
        let placement: Vec<&[NodeId]> = topology.placement.iter().map(|placed| &placed.replicas[..]).collect();
        let peers = state.peers.iter().map(|(node, (report, _))| (*node, report));
        let mut plan = Plan::of(&placement, &peers.chain([(own_id, &own)]).collect::<Vec<_>>());

        let load = plan.highest_load(stores.iter().map(|(id, _)| usize::from(id.0)));
        let (fullest, ending) = plan.fullest_node();
        if self.holds_live_series.swap(false, Ordering::Relaxed) {
            state.hold.note_blocked_series();
        }
        state.hold.decide(fullest, ending, now);
        state.track_offenders(&stores, load, now);
        own.offenders = state.offenders.current();
        own.offenders.of_limits = self.growth.lock().recent_refusals(now_ms);
        if plan.ratio() >= METRICS_UNTIL {
            own.growing = state.offenders.growing_tenants(load);
        }
        let growing = state.peers.values().flat_map(|(report, _)| &report.growing).chain(&own.growing);
        plan.held_tenants = state.hold.is_holding().then(|| growing.cloned().collect());
        (plan.is_overlap, plan.is_stalled) = (state.hold.is_overlap(), state.hold.is_stalled());
        plan.set_offenders(state.peers.values().map(|(report, _)| &report.offenders).chain([&own.offenders]));
        let head_bytes = own.partitions.values().sum::<u64>() + own.uncharged_bytes;
        self.metrics.head_bytes.set(head_bytes as i64);
        self.local.cluster.set_head_room(((own.limit_bytes as f64 * METRICS_UNTIL) as u64).saturating_sub(head_bytes));
        self.publish(plan);
        own
    }

    fn publish(&self, mut plan: Plan) {
        let previous = self.plan();
        let scope = plan.widest_scope();
        let ratio = plan.ratio();
        plan.refusing_since_ms = scope.map(|_| previous.refusing_since_ms.unwrap_or_else(|| self.clock.now_ms()));
        self.metrics.usage_ratio.set(ratio);
        self.local.cluster.set_refuses_new_series(scope.is_some());

        if scope != previous.widest_scope() || !plan.suspects().eq(previous.suspects()) {
            self.metrics.offenders.reset();
            for Offender { tenant, metric, label, .. } in plan.suspects() {
                self.metrics.offenders.with_label_values(&[tenant, metric, label]).set(1);
            }

            let causes = plan.suspects().map(|cause| format!("{cause} of tenant {}", cause.tenant));
            let causes: Vec<_> = causes.chain(plan.is_stalled.then(|| plan::STALLED.to_owned())).collect();
            match scope {
                Some(scope) => warn!(
                    scope = scope.name(),
                    ratio,
                    causes = causes.join("; "),
                    "refusing new series, because the heads are near their memory budget"
                ),
                None => info!(ratio, "accepting all new series again"),
            }
        }

        self.plan.send_replace(Arc::new(plan));
    }
}

impl State {
    /// Returns how much more the heads have allocated than they are charged for. A busy partition keeps its estimate.
    fn estimate_uncharged(&mut self, stores: &Stores, now: Duration) -> u64 {
        if self.estimated_at.is_none_or(|at| now.saturating_sub(at) >= ESTIMATE_EVERY) {
            self.estimated_at = Some(now);
            let previous = std::mem::take(&mut self.uncharged_bytes);
            for (id, store) in stores {
                let bytes = store.uncharged_bytes().or_else(|| previous.get(id).copied());
                self.uncharged_bytes.insert(*id, bytes.unwrap_or(0));
            }
        }
        self.uncharged_bytes.values().sum()
    }

    /// Lets the heads find their silent series. If memory is short, also measures the series that are ending.
    fn find_ending(&mut self, stores: &Stores, is_short: bool, now: Duration) {
        let is_sweep_due = now.saturating_sub(self.swept_at) >= if is_short { ESTIMATE_EVERY } else { SWEEP_EVERY };
        if is_sweep_due {
            self.swept_at = now;
        }

        let previous = std::mem::take(&mut self.ending);
        for (id, store) in stores {
            if is_sweep_due {
                store.sweep(self.hold.held_for(now));
            }

            if is_short {
                let found = store.ending_bytes().map(|bytes| Ending {
                    ended_bytes: bytes.ended,
                    overdue_bytes: bytes.overdue,
                    awaited_bytes: bytes.awaited,
                });
                self.ending.extend(found.or_else(|| previous.get(&id.0).copied()).map(|ending| (id.0, ending)));
            }
        }
    }

    fn track_offenders(&mut self, stores: &Stores, mut load: Load, now: Duration) {
        for (_, store) in stores {
            for (tenant, metric, bytes) in store.take_growth().iter() {
                self.offenders.add_growth(tenant.as_str(), metric, bytes, load);
            }
            for (tenant, metric, bytes) in store.take_released().iter() {
                self.offenders.remove_growth(tenant.as_str(), metric, bytes);
            }
        }

        if self.hold.is_holding() {
            // Just below the first threshold, refusals neither begin nor end.
            load.used_bytes = load.used_bytes.min((load.limit_bytes as f64 * (METRICS_FROM - 0.01)) as u64);
        }
        self.offenders.decide(load, now);

        // The largest partition is the most likely to have many series of an offender.
        let mut by_size: Vec<&Partition> = stores.iter().map(|(_, store)| &**store).collect();
        by_size.sort_by_cached_key(|store| std::cmp::Reverse(store.charged_bytes()));
        self.offenders.find_labels(|tenant, metric| {
            let tenant = TenantId::new(tenant).ok()?;
            by_size.iter().find_map(|store| store.most_varied_label(&tenant, metric))
        });

        self.offenders.find_largest(load, || {
            let LargestMetric { tenant, metric, label } = by_size.first()?.largest_metric()?;
            Some(Offender { tenant: tenant.as_str().to_owned(), metric, label, ..Offender::default() })
        });
    }
}
