//! Watches whether rules see current data, from sources that need neither a stored sample nor a quorum: the outcome of
//! appends, the failure detector, and the reports of live peers. `docs/adr/0093-outages.md` has the
//! reasons.

mod built_in;
mod gaps;
mod observer;
mod starved;
mod undone_work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use pharos_alerting::notifier::{Alert, AlertBatch, Notifier};
use pharos_alertmanager::dispatch::StaleRules;
use pharos_ingest::receive::Receiver;
use pharos_ingest::scrape::ScrapeStatus;
use pharos_model::supervisor::Need;
use pharos_model::{LabelSet, NodeId, TimestampMs, metrics};
use pharos_replica::peers::{Message, Raw, client};
use pharos_rules::gap::times::{LASTING_MS, RELAPSE_MS, REPORT_MS, duration};
use pharos_rules::gap::{Cause, SharedPeriods, StarvedTarget};
use pharos_rules::manager::RuleManager;
use pharos_template::local_zone;
use prometheus::{IntGauge, Registry};
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::Node;
use crate::alerting::alertmanager::OwnAlertmanager;
use crate::alerting::host::url_of_tenant;
use crate::alerting::late_sources;
use crate::alerting::peer_handlers::serve_alerting;
use crate::alerting::tenants::Tenants;
use crate::alerting::transport::AlertingRequest;
use crate::views::ClusterViews;
use built_in::BuiltInAlerts;
pub(crate) use gaps::Gaps;
pub(crate) use starved::StarvationAnnouncer;

/// How long appends must keep failing before that is reported.
const APPENDS_FAIL_FOR: Duration = Duration::from_secs(60);
/// The name under which built-in alerts are sent to external Alertmanagers.
const GROUP: &str = "pharos;built-in";

/// What a node tells its peers.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    /// For how long the node's appends to some partition have been failing.
    appends_failed_for_ms: Option<u64>,
    /// The alerting rules that the node cannot evaluate, by group.
    stale_rules: BTreeMap<String, BTreeSet<String>>,
    time_zone: String,
    history: Option<SharedPeriods>,
    starved_targets: Vec<StarvedTarget>,
}

#[derive(Clone, Debug)]
pub(crate) struct HealthMonitor {
    pub node: Arc<Node>,
    pub rules: Arc<RuleManager>,
    pub scrapes: ScrapeStatus,
    pub receiver: Arc<Receiver>,
    pub alertmanager: Arc<OwnAlertmanager>,
    pub tenants: Tenants,
    pub views: Arc<ClusterViews>,
    pub external_alertmanagers: Arc<dyn Notifier>,
    pub external_url: Arc<str>,
    /// False for a node that is only an Alertmanager, which has no rules and raises no alerts.
    pub has_rules: bool,
}

/// The state that is carried from one check to the next.
#[derive(Debug, Default)]
struct Previous {
    /// The alerts about the nodes that were missing when the quorum of the current outage was last lacking.
    missing_nodes: BuiltInAlerts,
    /// The task that writes the gaps to the disk, which may hang.
    saving: Option<AbortOnDropHandle<()>>,
    alerts_since: BTreeMap<LabelSet, TimestampMs>,
    /// The last time zone of each peer.
    time_zones: BTreeMap<NodeId, String>,
}

impl HealthMonitor {
    pub(crate) fn start(&self, registry: &Registry) -> prometheus::Result<()> {
        let help = "Whether rules keep their firing alerts from being resolved, because recent samples may be missing.";
        let held = metrics::register(registry, IntGauge::new("pharos_rule_alerts_held", help)?)?;
        let help = "Tenants whose pushes some node has delayed in the last two minutes. More than 128 count as 129.";
        let delayed = metrics::gauge(registry, "pharos_rule_delayed_tenants", help)?;

        if self.has_rules {
            self.node.tasks.spawn("outage-observer", Need::Optional, self.node.clone(), observer::run);
        }
        let state = (self.clone(), held, delayed);
        self.node.tasks.spawn("alerting-health", Need::Optional, state, |(it, held, delayed)| it.run(held, delayed));
        Ok(())
    }

    async fn run(self, held: IntGauge, delayed: IntGauge) {
        let mut previous = Previous::default();
        loop {
            let check = async {
                self.check(&mut previous).await;
                self.show_hold(&held);
                delayed.set(self.node.gaps.tracker.lock().recent_delays(self.node.clock().now_ms()) as i64);
            };
            // A peer that has just died delays a check, which must not cost the next one.
            join(pharos_tick::tick(duration(REPORT_MS)), check).await;
        }
    }

    fn show_hold(&self, held: &IntGauge) {
        let now = self.node.clock().now_ms();
        let gaps = self.node.gaps.tracker.lock().gaps(now, false);
        let is_held = self.has_rules && gaps.iter().any(|gap| gap.holds_all_resolutions(now));
        match (held.get() == 1, is_held) {
            (false, true) => warn!("samples cannot be stored: no alert of a rule is resolved until they can"),
            (true, false) => info!("samples are being stored, and rules resolve their alerts again"),
            _ => {}
        }
        held.set(i64::from(is_held));
    }

    async fn check(&self, previous: &mut Previous) {
        let node = &self.node;
        let reachability = node.local.locator.reachability();
        node.record_delays(self.receiver.take_delays());
        let failure = node.router().health().longest_failure(node.clock().monotonic());
        let own = Report {
            appends_failed_for_ms: failure.as_ref().map(|failure| failure.lasted.as_millis() as u64),
            stale_rules: self.tenants.stale_rules().into_iter().chain(self.rules.stale_rules()).collect(),
            time_zone: local_zone::description(),
            starved_targets: starved::targets(node, &self.scrapes),
            history: Some(node.gaps.tracker.lock().shared(node.clock().now_ms())),
        };
        serve_alerting(&node.handlers, &self.alertmanager, Some((self.tenants.clone(), Raw(own.to_bytes()))));
        let (mut reports, ()) = join(self.reports_of(&reachability.peers), self.record_delays_of_query_nodes()).await;
        warn_of_time_zones(&own, &reports, previous);
        if !self.has_rules {
            return;
        }
        reports.push((node.id(), own));

        self.record_gaps(&reports, previous);

        let failed_for = reports.iter().filter_map(|(_, it)| it.appends_failed_for_ms).max().map(Duration::from_millis);
        let is_in_outage = node.gaps.is_in_outage(node.clock().now_ms());
        let was_quorum_lost = !previous.missing_nodes.is_empty();
        let is_quorum_lost = node.gaps.tracker.lock().timeline().is_quorum_lost();
        if !is_quorum_lost {
            previous.missing_nodes.clear();
        } else if reachability.lacks_quorum() {
            previous.missing_nodes = built_in::missing_nodes(&reachability, &self.external_url);
        }

        let mut alerts = previous.missing_nodes.clone();
        let stale = StaleRules {
            all: is_quorum_lost || is_in_outage || failed_for >= Some(APPENDS_FAIL_FOR),
            are_nodes_missing: !alerts.is_empty(),
            needs_outage_alert: false,
            by_group: reports.into_iter().flat_map(|(_, report)| report.stale_rules).collect(),
        };
        if is_quorum_lost && !was_quorum_lost {
            self.set_stale_rules(StaleRules { are_nodes_missing: false, ..stale.clone() });
            self.recall_alerts();
        }

        if let Some(failure) = failure.filter(|failure| failure.lasted >= APPENDS_FAIL_FOR)
            && let Some(own) = reachability.topology.members.get(&node.id())
        {
            alerts = built_in::ingestion_stalled(&own.spec, &failure.error);
        }
        alerts.extend(built_in::refused_series(&node.guard.plan()));
        alerts.extend(built_in::deletion_announced(node.admin().retention_coordinator.report().change));
        alerts.extend(built_in::sources_failing(self.views.failing_sources()));
        alerts.extend(built_in::store_mismatch(node.store_monitor.mismatch()));
        alerts.extend(undone_work::alert(&node.input_differences.lock().overdue()));
        alerts.extend(built_in::unhealthy(&node.lasting_faults.lock()));
        alerts.extend(late_sources::alert::of_node(node));
        alerts.extend(node.old_history.alert(node.clock().now_ms()));
        self.raise(alerts, previous);

        // This comes last, because an Alertmanager that has just started notifies as soon as it knows that nodes are missing.
        self.set_stale_rules(stale);
    }

    /// Adds the reports of all nodes to the history of gaps, and saves that.
    fn record_gaps(&self, reports: &[(NodeId, Report)], previous: &mut Previous) {
        let gaps = &self.node.gaps;
        let now = self.node.clock().now_ms();
        for (_, report) in reports {
            let mut tracker = gaps.tracker.lock();
            if let Some(shared) = &report.history {
                tracker.merge(shared, now);
            }
            if let Some(failed_for_ms) = report.appends_failed_for_ms.and_then(|ms| i64::try_from(ms).ok()) {
                let cause = if failed_for_ms >= LASTING_MS { Cause::FailedWrites } else { Cause::Interruption };
                tracker.record_failure(cause, now - failed_for_ms, now);
            }
            tracker.record_starved(&report.starved_targets, now);
        }

        if previous.saving.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            previous.saving = gaps.save(now).map(|save| AbortOnDropHandle::new(tokio::spawn(save)));
        }
    }

    fn set_stale_rules(&self, stale: StaleRules) {
        self.tenants.set_stale_rules(&stale);
        if let Some(alertmanager) = self.alertmanager.get() {
            alertmanager.set_stale_rules(stale);
        }
    }

    /// Gives the built-in Alertmanagers the alerts from before the outage, so that those inhibit others even if this node
    /// has started since. An external Alertmanager would take them for a sign of life.
    fn recall_alerts(&self) {
        self.rules.replicated_alerts().into_iter().for_each(|batch| self.alertmanager.notify(Arc::new(batch)));
        for (_, manager) in self.tenants.rule_managers() {
            for batch in manager.replicated_alerts().into_iter().map(Arc::new) {
                manager.ports().notifiers.iter().for_each(|notifier| notifier.notify(batch.clone()));
            }
        }
    }

    /// Query nodes accept pushes too. Their delays are all that their histories contain.
    async fn record_delays_of_query_nodes(&self) {
        if !self.has_rules {
            return;
        }

        for (_, report) in self.reports_of(&self.node.local.locator.live_query_nodes()).await {
            if let Some(shared) = report.history {
                self.node.gaps.tracker.lock().merge(&shared, self.node.clock().now_ms());
            }
        }
    }

    /// Returns the reports of those peers that respond in time.
    async fn reports_of(&self, peers: &BTreeSet<NodeId>) -> Vec<(NodeId, Report)> {
        let request_report = |peer: NodeId| async move {
            let peers = &**self.node.local.locator.peers();
            let Raw(response) = client::call(peers, peer, &AlertingRequest::Health, duration(REPORT_MS)).await.ok()?;
            Some((peer, Report::from_bytes(response).ok()?))
        };
        let requests: Vec<_> = peers.iter().copied().map(request_report).collect();
        join_all(requests).await.into_iter().flatten().collect()
    }

    fn raise(&self, alerts: BuiltInAlerts, previous: &mut Previous) {
        previous.alerts_since.retain(|labels, _| alerts.contains_key(labels));
        if alerts.is_empty() {
            return;
        }

        let now = self.node.clock().now_ms();
        let alert = |(labels, summary): (LabelSet, String)| {
            let runbook = format!("{}/runbooks#{}", self.external_url, labels.get_or_empty("alertname").to_lowercase());
            Alert {
                starts_at: *previous.alerts_since.entry(labels.clone()).or_insert(now),
                labels,
                annotations: [("summary", summary), ("runbook_url", runbook)].into(),
                // It outlasts a moment of contact.
                ends_at: Some(now + RELAPSE_MS),
                generator_url: format!("{}/cluster", self.external_url).into(),
            }
        };
        let alerts = alerts.into_iter().map(alert).collect();
        let batch = Arc::new(AlertBatch {
            group: GROUP.into(),
            record: 0,
            slot: now,
            interval_ms: REPORT_MS,
            is_newest: true,
            alerts,
        });

        self.tell_tenants(&batch);
        self.external_alertmanagers.notify(batch.clone());
        if let Some(alertmanager) = self.alertmanager.get() {
            alertmanager.raise(&batch);
        }
    }

    /// Passes on the built-in alerts that concern tenants.
    fn tell_tenants(&self, batch: &AlertBatch) {
        let mut by_tenant = BTreeMap::<&str, Vec<Alert>>::new();
        for alert in &batch.alerts {
            if built_in::OF_TENANTS.contains(&alert.labels.get_or_empty("alertname")) {
                let tenant = alert.labels.get_or_empty("tenant");
                let generator_url = format!("{}/tenants", url_of_tenant(&self.external_url, tenant)).into();
                by_tenant.entry(tenant).or_default().push(Alert { generator_url, ..alert.clone() });
            }
        }

        for (tenant, alerts) in by_tenant {
            self.tenants.raise(tenant, AlertBatch { group: Arc::clone(&batch.group), alerts, ..*batch });
        }
    }
}

/// Warns once for each peer whose time zone differs.
fn warn_of_time_zones(own: &Report, peers: &[(NodeId, Report)], previous: &mut Previous) {
    for (node, Report { time_zone, .. }) in peers {
        let is_new = previous.time_zones.insert(*node, time_zone.clone()).as_ref() != Some(time_zone);
        if is_new && *time_zone != own.time_zone {
            warn!(
                %node,
                its_zone = time_zone,
                own_zone = own.time_zone,
                "nodes have different time zones, so local times in templates and time intervals depend on the node: set the same TZ on all nodes"
            );
        }
    }
}
