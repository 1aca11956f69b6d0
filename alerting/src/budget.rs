//! A node's memory budget for alerts and for the configurations of tenants. `docs/adr/0041-alert-memory.md` has the
//! reasons.
//!
//! Every node holds all alerts, but each rule is evaluated on one node. Nodes therefore report to each other what their
//! rules use, and judge the sum by the smallest budget.
//!
//! Invariant: a node's rules grow by at most a small part of the budget before it fetches new reports.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The percentage of the budget up to which any rule may add alerts, and up to which a small rule may. The rest is for
/// small tenants, so that a storm does not crowd out the alerts of others.
const LARGE_RULES_PERCENT: usize = 90;
const SMALL_RULES_PERCENT: usize = 95;
const SMALL_RULE_BYTES_MAX: usize = 64 << 10;
const SMALL_TENANT_BYTES_MAX: usize = 256 << 10;
/// The percentage of the budget that the configurations of all tenants may take, and that of one tenant.
const CONFIGS_PERCENT: usize = 50;
const TENANT_CONFIG_PERCENT: usize = 25;
/// Posted alerts and configurations count for at most this percentage. They exceed it only if they were accepted under
/// other limits, and must then not leave the rules without any memory.
const NOT_RULES_PERCENT: usize = 75;
/// The percentage of the budget that this node's rules may add before it needs new reports.
const UNCHECKED_PERCENT: usize = 3;

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// The alerts of the rules that this node evaluates.
    Rules,
    /// Posted alerts. Like configurations, they are the same on all nodes and are not reported.
    Posted,
    Configs,
}

/// What a node tells its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub limit_bytes: usize,
    /// The memory for the alerts of the rules that the node evaluates, by tenant.
    pub rule_bytes: BTreeMap<String, usize>,
}

/// The report of each live peer, or `None` for one that did not respond.
pub type Reports<'a> = Pin<Box<dyn Future<Output = Vec<(u64, Option<Report>)>> + Send + 'a>>;

/// The other nodes of the cluster.
pub trait Peers: fmt::Debug + Send + Sync {
    fn reports(&self) -> Reports<'_>;
}

/// The reason why memory was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OverBudget {
    #[error("the memory for alerts, {limit} bytes on each node, is used up (--alerts.max-memory)")]
    Node { limit: usize },
    #[error("the tenant's alerts have reached their limit of {limit} bytes (ruler_max_alerts_size_bytes)")]
    Tenant { limit: usize },
    #[error(
        "the tenant's configuration would take more than {limit} bytes of memory (a quarter of --alerts.max-memory)"
    )]
    TenantConfig { limit: usize },
    #[error(
        "the configurations of all tenants would take more than {limit} bytes of memory (half of --alerts.max-memory)"
    )]
    Configs { limit: usize },
}

/// Clones share the budget.
#[derive(Clone, Debug)]
pub struct AlertBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    peers: Box<dyn Peers>,
    state: Mutex<State>,
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    own_limit: usize,
    /// The bytes of each [`Use`], by tenant and in total.
    tenants: BTreeMap<Arc<str>, [usize; 3]>,
    totals: [usize; 3],
    /// The last report of each live peer, and the sum of its tenants.
    peers: BTreeMap<u64, (Report, usize)>,
    /// What this node's rules have added since the reports were requested.
    unchecked: usize,
    refusals: u64,
}

/// The memory of one rule group, Alertmanager or configuration. Dropping the account releases it.
#[derive(Debug)]
pub struct Account {
    budget: AlertBudget,
    tenant: Arc<str>,
    used_for: Use,
    /// It changes only while the budget's state is locked.
    bytes: AtomicUsize,
}

/// A rule's request for more memory.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    pub bytes: usize,
    /// What the rule uses already.
    pub rule_bytes: usize,
    /// The limit for all rules of the tenant.
    pub tenant_bytes_max: usize,
}

impl AlertBudget {
    pub fn new(limit_bytes: usize, peers: Box<dyn Peers>) -> Self {
        let state = Mutex::new(State { own_limit: limit_bytes, ..State::default() });
        Self(Arc::new(Shared { peers, state, refreshing: tokio::sync::Mutex::default() }))
    }

    pub fn account(&self, tenant: &str, used_for: Use) -> Account {
        Account { budget: self.clone(), tenant: tenant.into(), used_for, bytes: AtomicUsize::new(0) }
    }

    pub fn report(&self) -> Report {
        let state = self.0.state.lock();
        let of_rules = state.tenants.iter().map(|(tenant, bytes)| (tenant.to_string(), bytes[Use::Rules as usize]));
        Report { limit_bytes: state.own_limit, rule_bytes: of_rules.filter(|(_, bytes)| *bytes > 0).collect() }
    }

    /// Returns the smallest budget of any live node.
    pub fn limit(&self) -> usize {
        self.0.state.lock().limit()
    }

    /// Returns the memory that every node needs for one use.
    pub fn used(&self, used_for: Use) -> usize {
        self.0.state.lock().used(used_for)
    }

    /// Returns the number of refusals since the previous call.
    pub fn take_refusals(&self) -> u64 {
        std::mem::take(&mut self.0.state.lock().refusals)
    }

    /// Fetches the reports of the peers.
    pub async fn refresh(&self) {
        self.refresh_if(|_| true).await;
    }

    /// Checks that a part of a tenant's configuration may change from `old_bytes` to `new_bytes`.
    pub fn check_config(&self, tenant: &str, old_bytes: usize, new_bytes: usize) -> Result<(), OverBudget> {
        let mut state = self.0.state.lock();
        let more = new_bytes.saturating_sub(old_bytes);
        let of_tenant = state.part(TENANT_CONFIG_PERCENT);
        let of_all = state.part(CONFIGS_PERCENT);
        let refusal = match more {
            0 => return Ok(()),
            _ if state.of_tenant(tenant, Use::Configs) + more > of_tenant => {
                OverBudget::TenantConfig { limit: of_tenant }
            }
            _ if state.used(Use::Configs) + more > of_all => OverBudget::Configs { limit: of_all },
            _ if state.total() + more > state.limit() => OverBudget::Node { limit: state.limit() },
            _ => return Ok(()),
        };
        state.refusals += 1;
        Err(refusal)
    }

    async fn refresh_if(&self, is_due: impl Fn(&State) -> bool) {
        if !is_due(&self.0.state.lock()) {
            return;
        }
        let _turn = self.0.refreshing.lock().await;
        let unchecked = Some(self.0.state.lock()).filter(|state| is_due(state)).map(|state| state.unchecked);
        let Some(unchecked) = unchecked else { return };
        let reports = self.0.peers.reports().await;
        let mut state = self.0.state.lock();
        let mut before = std::mem::take(&mut state.peers);
        for (node, report) in reports {
            let summed = report.map(|report| (report.rule_bytes.values().sum::<usize>(), report));
            let known = summed.map(|(sum, report)| (report, sum)).or_else(|| before.remove(&node));
            state.peers.extend(known.map(|known| (node, known)));
        }
        state.unchecked -= unchecked;
    }
}

impl Account {
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Sets the size regardless of the budget, for memory that is already allocated.
    pub fn set(&self, bytes: usize) {
        self.resize(&mut self.budget.0.state.lock(), bytes);
    }

    pub fn shrink(&self, bytes: usize) {
        let mut state = self.budget.0.state.lock();
        self.resize(&mut state, self.bytes().saturating_sub(bytes));
    }

    /// Charges more alerts of a rule, if they fit.
    pub async fn try_grow(&self, Growth { bytes, rule_bytes, tenant_bytes_max }: Growth) -> Result<(), OverBudget> {
        self.budget.refresh_if(|state| state.unchecked > state.part(UNCHECKED_PERCENT)).await;
        let mut state = self.budget.0.state.lock();
        let refusal = if state.of_tenant(&self.tenant, Use::Rules) + bytes > tenant_bytes_max {
            OverBudget::Tenant { limit: tenant_bytes_max }
        } else if bytes > state.room(&self.tenant, rule_bytes) {
            OverBudget::Node { limit: state.limit() }
        } else {
            state.unchecked += bytes;
            self.resize(&mut state, self.bytes() + bytes);
            return Ok(());
        };
        state.refusals += 1;
        Err(refusal)
    }

    /// Returns by how much the tenant's posted alerts may grow.
    pub fn room(&self) -> usize {
        let state = self.budget.0.state.lock();
        let not_rules = state.used(Use::Posted) + state.used(Use::Configs);
        let small = SMALL_TENANT_BYTES_MAX.saturating_sub(self.bytes());
        state.room(&self.tenant, 0).min(state.part(NOT_RULES_PERCENT).saturating_sub(not_rules).max(small))
    }

    fn resize(&self, state: &mut State, bytes: usize) {
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        let at = self.used_for as usize;
        state.totals[at] = state.totals[at] + bytes - before;
        let of_tenant = state.tenants.entry(self.tenant.clone()).or_default();
        of_tenant[at] = of_tenant[at] + bytes - before;
        if *of_tenant == [0; 3] {
            state.tenants.remove(&self.tenant);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl State {
    fn limit(&self) -> usize {
        self.peers.values().map(|(report, _)| report.limit_bytes).fold(self.own_limit, usize::min)
    }

    fn part(&self, percent: usize) -> usize {
        self.limit() / 100 * percent
    }

    fn used(&self, used_for: Use) -> usize {
        let reported = self.peers.values().filter(|_| used_for == Use::Rules).map(|(_, sum)| sum);
        self.totals[used_for as usize] + reported.sum::<usize>()
    }

    fn of_tenant(&self, tenant: &str, used_for: Use) -> usize {
        let reports = self.peers.values().filter(|_| used_for == Use::Rules);
        let reported: usize = reports.filter_map(|(report, _)| report.rule_bytes.get(tenant)).sum();
        self.tenants.get(tenant).map_or(0, |bytes| bytes[used_for as usize]) + reported
    }

    fn total(&self) -> usize {
        self.used(Use::Rules) + (self.used(Use::Posted) + self.used(Use::Configs)).min(self.part(NOT_RULES_PERCENT))
    }

    /// Returns the memory that a tenant may add for a rule that already uses `rule_bytes`.
    fn room(&self, tenant: &str, rule_bytes: usize) -> usize {
        let total = self.total();
        let tenant_bytes = self.of_tenant(tenant, Use::Rules) + self.of_tenant(tenant, Use::Posted);
        let below = |percent| self.part(percent).saturating_sub(total);
        let of_small_rule = below(SMALL_RULES_PERCENT).min(SMALL_RULE_BYTES_MAX.saturating_sub(rule_bytes));
        let of_small_tenant = below(100).min(SMALL_TENANT_BYTES_MAX.saturating_sub(tenant_bytes));
        below(LARGE_RULES_PERCENT).max(of_small_rule).max(of_small_tenant)
    }
}
