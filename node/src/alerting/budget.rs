//! Connects the memory budget for alerts to the peers, to the budget of the queries and to the metrics.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_alerting::budget::{AlertBudget, Peers, Report, Reports, Use};
use pharos_memory::MemoryBudget;
use pharos_model::supervisor::Need;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{NodeId, metrics};
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::peers::{Message, Raw, client};
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};

use super::alertmanager::OwnAlertmanager;
use super::tenants::Tenants;
use super::transport::AlertingRequest;
use crate::{MemoryShares, Node};

const INTERVAL: Duration = Duration::from_secs(2);
/// Maximum wait for the report of a peer. An evaluation that adds many alerts waits for several.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
const USES: [(Use, &str); 3] = [(Use::Rules, "rules"), (Use::Posted, "posted"), (Use::Configs, "configs")];

pub(crate) fn open(shares: &MemoryShares, locator: PartitionLocator) -> AlertBudget {
    AlertBudget::new(shares.alerts, Box::new(ClusterPeers { locator }))
}

#[derive(Debug)]
struct ClusterPeers {
    locator: PartitionLocator,
}

impl Peers for ClusterPeers {
    fn reports(&self) -> Reports<'_> {
        Box::pin(async move {
            let request = |peer: NodeId| async move {
                let response =
                    client::call(&**self.locator.peers(), peer, &AlertingRequest::Memory, REPORT_TIMEOUT).await;
                (peer.0, response.and_then(|Raw(bytes)| Report::from_bytes(bytes)).ok())
            };
            let requests: Vec<_> = self.locator.reachability().peers.into_iter().map(request).collect();
            join_all(requests).await
        })
    }
}

/// Keeps the budget current, and borrows from the queries what the node's reserve does not cover.
#[derive(Clone, Debug)]
pub(crate) struct BudgetMonitor {
    pub node: Arc<Node>,
    pub alertmanager: Arc<OwnAlertmanager>,
    pub tenants: Tenants,
    pub queries: MemoryBudget,
    pub shares: MemoryShares,
}

#[derive(Clone)]
struct Metrics {
    used: IntGaugeVec,
    limit: IntGauge,
    refusals: IntCounter,
}

impl BudgetMonitor {
    pub(crate) fn start(&self, registry: &Registry) -> prometheus::Result<()> {
        let help = "Memory that the alerts of rules, posted alerts and the configurations of tenants are charged.";
        let used = metrics::gauges(registry, "pharos_alert_memory_bytes", help, &["use"])?;
        let help = "The smallest budget for alerts and the configurations of tenants that any live node has.";
        let limit = metrics::gauge(registry, "pharos_alert_memory_limit_bytes", help)?;
        let help = "Evaluations of rules and uploads of tenants that did not fit into the budget for alerts.";
        let refusals = metrics::counter(registry, "pharos_alert_memory_refusals_total", help)?;
        let state = (self.clone(), Metrics { used, limit, refusals });
        self.node.tasks.spawn("alert-budget", Need::Optional, state, |(it, metrics)| it.run(metrics));
        Ok(())
    }

    async fn run(self, metrics: Metrics) {
        let budget = &self.node.alert_budget;
        let own_posted = budget.account(ANONYMOUS, Use::Posted);
        let mut loan = self.queries.loan();
        let as_value = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);

        loop {
            // A query node holds no alerts.
            if !self.alertmanager.is_query_node {
                budget.refresh().await;
            }
            own_posted.set(self.alertmanager.get().map_or(0, |alertmanager| alertmanager.posted_bytes()));
            self.tenants.charge_posted_alerts();

            let mut total = 0;
            for (used_for, name) in USES {
                let bytes = budget.used(used_for);
                metrics.used.with_label_values(&[name]).set(as_value(bytes));
                total += bytes;
            }

            loan.resize(total.saturating_sub(self.shares.alerts_in_reserve()));
            metrics.limit.set(as_value(budget.limit()));
            metrics.refusals.inc_by(budget.take_refusals());
            pharos_tick::tick(INTERVAL).await;
        }
    }
}
