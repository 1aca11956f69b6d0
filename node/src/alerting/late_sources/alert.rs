//! The built-in alert about a late source. It goes to the cluster's Alertmanager, and to that of the source's tenant.

use pharos_ingest::ha::{SourceState, Sources};
use pharos_model::time::rfc3339;
use pharos_model::{LabelSet, TenantId};

use crate::Node;

pub(in crate::alerting) const NAME: &str = "PharosSourceLate";

/// Returns the labels and the summary of each alert. They name no node, so a failover continues the alerts.
pub(in crate::alerting) fn of_node(node: &Node) -> Vec<(LabelSet, String)> {
    node.sources().led_or_leaderless().iter().flat_map(|(tenant, sources)| of_tenant(tenant, sources)).collect()
}

/// An alert lasts until its source has caught up, so that one at the threshold does not flap.
fn of_tenant(tenant: &TenantId, sources: &Sources) -> Vec<(LabelSet, String)> {
    let label = &sources.label;
    let mut alerts = Vec::new();
    for (name, source, state) in sources.iter() {
        let fault = match state {
            SourceState::Current => continue,
            SourceState::Late => format!("has sent no sample newer than {}", rfc3339(source.progress_ms.max(0))),
            SourceState::CatchingUp => "was late, and is catching up".to_owned(),
        };
        let summary =
            format!("The source {label}={name:?} of tenant {tenant} {fault}. Rules lack its current samples.");

        // The source's own label lets routes and inhibitions treat this alert like its other ones.
        let mut labels = LabelSet::from_pairs([(label.as_str(), name)]).to_builder();
        labels.set("alertname", NAME).set("severity", "critical").set("source", name).set("tenant", tenant.as_str());
        alerts.push((labels.build(), summary));
    }
    alerts
}
