//! The alerts that a node raises by itself, because rules could not see the fault or could not be evaluated.

use std::collections::BTreeMap;

use pharos_cluster::meta::NodeSpec;
use pharos_maintenance::retention::AnnouncedChange;
use pharos_model::LabelSet;
use pharos_model::time::rfc3339;
use pharos_replica::peers::reachability::Reachability;
use pharos_write::guard::{Offender, Plan};

use crate::alerting::late_sources;
use crate::views::FailingSource;

const MEMORY_SHORT: &str = "PharosMemoryShort";
const SERIES_LIMIT: &str = "PharosTenantSeriesRefused";
/// The alerts that also go to the Alertmanager of the tenant that their label `tenant` names.
pub(super) const OF_TENANTS: [&str; 3] = [MEMORY_SHORT, SERIES_LIMIT, late_sources::alert::NAME];

/// The labels of alerts, each with its summary.
pub(super) type BuiltInAlerts = BTreeMap<LabelSet, String>;

/// Returns an alert for each member that cannot be reached.
pub(super) fn missing_nodes(reachability: &Reachability, external_url: &str) -> BuiltInAlerts {
    let topology = &reachability.topology;
    let (present, missing): (Vec<&NodeSpec>, Vec<&NodeSpec>) =
        topology.storage_members().map(|member| &member.spec).partition(|spec| reachability.reaches(spec.id));
    // Errors and warnings name a node in this form too, and the web UI shows its host instead.
    let name = |spec: &NodeSpec| format!("{} ({})", spec.id, spec.peer);
    let present = present.into_iter().map(name).collect::<Vec<_>>().join(", ");
    let affected = reachability.partitions_without_quorum().count();
    let partitions = topology.partitions_in_use();
    let alert = |spec: &NodeSpec| {
        let summary = format!(
            "Node {} cannot be reached from {present}. There, {affected} of {partitions} partitions have no \
             quorum, so samples are not stored and not all rules are evaluated. {external_url}/rules \
             shows which, and why.",
            name(spec)
        );
        (labels("PharosNodeMissing", spec), summary)
    };
    missing.into_iter().map(alert).collect()
}

/// Returns the alert about the problems of the status. Its labels name no node, so all nodes raise the same alert.
pub(super) fn unhealthy(faults: &[String]) -> Option<(LabelSet, String)> {
    let labels = || LabelSet::from_pairs([("alertname", "PharosUnhealthy"), ("severity", "warning")]);
    (!faults.is_empty()).then(|| (labels(), faults.join(" ")))
}

pub(super) fn ingestion_stalled(own: &NodeSpec, error: &str) -> BuiltInAlerts {
    let summary = format!("Node {} cannot store samples, so rules do not see current data: {error}", own.id);
    BTreeMap::from([(labels("PharosIngestionStalled", own), summary)])
}

/// Returns an alert for each likely cause of refused series. It names no node, so all nodes raise the same alert.
pub(super) fn refused_series(plan: &Plan) -> BuiltInAlerts {
    let of_memory = plan.suspects().map(|cause| {
        let summary = format!("New series are refused. The likely cause is the {cause} of tenant {}.", cause.tenant);
        (offender_labels(MEMORY_SHORT, "critical", cause), summary)
    });
    let of_limits = plan
        .offenders_of_limits()
        .iter()
        .map(|cause| (offender_labels(SERIES_LIMIT, "warning", cause), at_limit(cause)));
    of_memory.chain(of_limits).collect()
}

fn at_limit(cause: &Offender) -> String {
    let tenant = &cause.tenant;
    if cause.metric.is_empty() {
        return format!("Tenant {tenant} has reached a series limit, so its new series are refused.");
    }
    let since = cause.since_ms.map(|ms| format!(" It has been growing since {}.", rfc3339(ms))).unwrap_or_default();
    format!("A series limit of tenant {tenant} refuses new series because of the {cause}.{since}")
}

fn offender_labels(name: &str, severity: &str, cause: &Offender) -> LabelSet {
    let pairs = [
        ("alertname", name),
        ("job", &*cause.job),
        ("label", &*cause.label),
        ("metric", &*cause.metric),
        ("severity", severity),
        ("tenant", &*cause.tenant),
    ];
    LabelSet::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty()))
}

/// Returns an alert unless the change was cancelled. It names no node, so all nodes raise the same alert.
pub(super) fn deletion_announced(change: Option<AnnouncedChange>) -> BuiltInAlerts {
    let labels = || LabelSet::from_pairs([("alertname", "PharosRetentionWillDeleteData"), ("severity", "critical")]);
    change.into_iter().filter(|change| !change.is_cancelled).map(|change| (labels(), change.summary)).collect()
}

/// Returns an alert if there is a mismatch. It names no node, so all nodes raise the same alert.
pub(super) fn store_mismatch(mismatch: Option<String>) -> BuiltInAlerts {
    let labels = || LabelSet::from_pairs([("alertname", "PharosObjectStoreMismatch"), ("severity", "critical")]);
    mismatch
        .into_iter()
        .map(|mismatch| (labels(), format!("Nothing is sealed or backed up, because {mismatch}.")))
        .collect()
}

/// Returns an alert for each source. It names no node, so all nodes raise the same alert.
pub(super) fn sources_failing(sources: Vec<FailingSource>) -> BuiltInAlerts {
    let alert = |FailingSource { view, source, problem }: FailingSource| {
        let labels = LabelSet::from_pairs([
            ("alertname", "PharosViewSourceDown"),
            ("severity", "critical"),
            ("source", &*source),
            ("view", &*view),
        ]);
        (labels, format!("Queries and rules that need the source {source} of view {view} fail: {problem}"))
    };
    sources.into_iter().map(alert).collect()
}

fn labels(name: &str, node: &NodeSpec) -> LabelSet {
    let id = node.id.to_string();
    let pairs = [("alertname", name), ("address", &*node.peer), ("node", &*id), ("severity", "critical")];
    // A standalone node has no address.
    LabelSet::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty()))
}
