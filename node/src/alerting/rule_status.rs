//! Gathers the status of rule groups from the nodes that evaluate them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_memory::Account;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{Feature, TenantId};
use pharos_replica::outage::Outage;
use pharos_replica::peer_request;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::manager::{EvaluatedGroup, RuleManager};
use pharos_rules::state::GroupState;
use pharos_rules::status::{GroupStatus, Selection};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{Completeness, Node};

/// Maximum time to wait for some node to evaluate a group that has no leader. An election takes 1 to 3 s.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
/// Delay before all nodes are queried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A selection with more groups and names is not sent, so that the request stays small.
const SELECTED_MAX: usize = 1_000;

/// A request for the groups of rule files that a node evaluates.
#[derive(Serialize, Deserialize)]
struct RulesRequest(Selection);
peer_request!(RulesRequest: Download(Rules) -> Vec<EvaluatedGroup>);

/// A request for the uploaded groups of a tenant that a node evaluates.
#[derive(Serialize, Deserialize)]
pub(super) struct TenantRulesRequest(pub String, pub Selection);
peer_request!(TenantRulesRequest: Download(TenantRules) -> Vec<EvaluatedGroup>);

/// The error for a group that no node reports. It also lists the nodes that did not respond.
#[derive(Debug, thiserror::Error)]
#[error("no node evaluates rule group {group} of {file} at the moment{silent}")]
pub struct UnreportedGroup {
    group: String,
    file: String,
    silent: String,
}

impl Node {
    /// Starts serving the status of this node's rules to its peers.
    pub fn serve_rules(&self, rules: Arc<RuleManager>) {
        self.handlers.serve_download(
            &(rules, self.emergency.clone()),
            |(rules, emergency), RulesRequest(selection)| async move {
                Ok(emergency.evaluated_here(ANONYMOUS, &rules, &selection))
            },
        );
    }

    /// Returns the selected groups of `rules` as reported by the nodes that evaluate them, sorted by file and name. They
    /// may have more rules than were selected. Fails if any group is missing, because clients would take its alerts
    /// to be resolved. A partial response instead lists such a group as never evaluated, with a warning. `tenant`
    /// is `None` for rule files.
    pub fn rule_groups<'a>(
        &'a self,
        rules: &'a RuleManager,
        tenant: Option<&'a TenantId>,
        selection: &'a Selection,
        completeness: Completeness,
        memory: &'a Account,
    ) -> BoxFuture<'a, Result<ClusterResponse<Vec<GroupStatus>>, UnreportedGroup>> {
        Box::pin(async move {
            let until = Instant::now() + LEADER_WAIT_MAX;
            let allows_partial = completeness != Completeness::Required;

            loop {
                let (evaluated, silent) = self.request_rules(rules, tenant, selection, memory).await;
                let (merged, unreported) = merge(&rules.configured(), selection, evaluated);
                let Some(unreported) = unreported else {
                    return Ok(ClusterResponse { merged, warnings: Vec::from_iter(self.emergency.warning()) });
                };

                if Instant::now() > until || allows_partial && Outage::is_suspected(&self.local) {
                    let silent = silent.into_iter().map(|reason| format!("; {reason}")).collect();
                    let error =
                        UnreportedGroup { group: unreported.group.name.clone(), file: unreported.file.clone(), silent };
                    let warnings =
                        vec![format!("partial response: the state and the alerts of some rules are unknown: {error}")];
                    return if allows_partial { Ok(ClusterResponse { merged, warnings }) } else { Err(error) };
                }
                sleep(RETRY_PAUSE).await;
            }
        })
    }

    /// Returns the groups that all nodes report, and an error message for each node that did not respond.
    async fn request_rules(
        &self,
        rules: &RuleManager,
        tenant: Option<&TenantId>,
        selection: &Selection,
        memory: &Account,
    ) -> (Vec<EvaluatedGroup>, Vec<String>) {
        let mut evaluated = self.emergency.evaluated_here(tenant.map_or(ANONYMOUS, TenantId::as_str), rules, selection);
        let mut silent = Vec::new();

        let sent = match selection {
            Selection::Part { groups, .. } if groups.is_empty() => return (evaluated, silent),
            Selection::Part { groups, rule_names, .. }
                if groups.len() + rule_names.len() <= SELECTED_MAX && self.cluster.supports(Feature::RuleSelection) =>
            {
                selection.clone()
            }
            _ => Selection::All(selection.alerts()),
        };
        let locator = &self.local.locator;
        let responses = match tenant.map(TenantId::to_string) {
            Some(tenant) => locator.request_from_others(&TenantRulesRequest(tenant, sent), memory).await,
            None => locator.request_from_others(&RulesRequest(sent), memory).await,
        };

        for (node, response) in responses {
            match response {
                Ok(groups) => evaluated.extend(groups),
                Err(reason) => {
                    silent.push(format!("node {} did not respond: {reason}", locator.topology.latest().describe(node)))
                }
            }
        }
        (evaluated, silent)
    }
}

/// Returns the latest evaluation of each selected group, and the first group that no node evaluates.
fn merge(
    configured: &[Arc<ConfiguredGroup>],
    selection: &Selection,
    evaluated: Vec<EvaluatedGroup>,
) -> (Vec<GroupStatus>, Option<Arc<ConfiguredGroup>>) {
    let mut newest: BTreeMap<(String, String), GroupStatus> = BTreeMap::new();
    for EvaluatedGroup { file_key, status } in evaluated {
        let key = (file_key, status.name.clone());
        // The timestamps have the same format, so they compare correctly as strings.
        if newest.get(&key).is_none_or(|known| known.last_evaluation < status.last_evaluation) {
            newest.insert(key, status);
        }
    }

    let mut unreported = None;
    let status_of = |group: &Arc<ConfiguredGroup>| {
        let status = newest.remove(&(group.file_key.clone(), group.group.name.clone())).unwrap_or_else(|| {
            unreported.get_or_insert_with(|| Arc::clone(group));
            GroupStatus::new(group, &GroupState::new(&group.group), selection)
        });
        // Nodes may have the same file in different directories.
        GroupStatus { file: group.file.clone(), ..status }
    };

    let mut merged: Vec<GroupStatus> =
        configured.iter().filter(|group| selection.has_group(group)).map(status_of).collect();
    merged.sort_by(|one, other| (&one.file, &one.name).cmp(&(&other.file, &other.name)));
    (merged, unreported)
}

#[cfg(test)]
mod tests {
    use pharos_rules::group::Group;
    use pharos_rules::status::AlertLists;

    use super::*;

    fn group(file: &str, name: &str) -> Arc<ConfiguredGroup> {
        let group = Group {
            name: name.to_owned(),
            interval_ms: None,
            query_offset_ms: None,
            limit: 0,
            source_tenants: Vec::new(),
            is_aligned: false,
            rules: Vec::new(),
        };
        Arc::new(ConfiguredGroup { file: format!("/here/{file}"), file_key: file.to_owned(), group, interval_ms: 1000 })
    }

    fn seen(file: &str, name: &str, evaluated_at: Option<i64>) -> EvaluatedGroup {
        let configured = ConfiguredGroup { file: format!("/there/{file}"), ..(*group(file, name)).clone() };
        let mut state = GroupState::new(&configured.group);
        state.evaluated_at = evaluated_at;
        EvaluatedGroup {
            file_key: file.to_owned(),
            status: GroupStatus::new(&configured, &state, &Selection::EVERYTHING),
        }
    }

    #[test]
    fn groups_are_shown_as_they_were_evaluated_last() {
        let configured = [group("b", "x"), group("a", "y")];
        let evaluated =
            vec![seen("b", "x", None), seen("b", "x", Some(2000)), seen("b", "x", Some(1000)), seen("a", "y", None)];
        let (merged, unreported) = merge(&configured, &Selection::EVERYTHING, evaluated);
        assert!(unreported.is_none());
        let shown: Vec<_> = merged.iter().map(|group| (group.file.as_str(), group.last_evaluation.as_str())).collect();
        assert_eq!(shown, [("/here/a", "0001-01-01T00:00:00Z"), ("/here/b", "1970-01-01T00:00:02.000Z")]);
        assert_eq!(merge(&configured, &Selection::EVERYTHING, vec![seen("b", "x", None)]).1.unwrap().file, "/here/a");
    }

    #[test]
    fn a_group_that_is_not_selected_is_not_missed() {
        let selection: Selection =
            serde_json::from_str(r#"{"alerts":"included","groups":["b;x"],"rule_names":[]}"#).unwrap();
        let (merged, unreported) = merge(&[group("b", "x"), group("a", "y")], &selection, vec![seen("b", "x", None)]);
        assert_eq!((merged.len(), unreported), (1, None));
    }

    #[test]
    fn the_requests_are_those_of_protocol_10() {
        assert_eq!(serde_json::to_string(&RulesRequest(Selection::EVERYTHING)).unwrap(), r#""included""#);
        let of_tenant = TenantRulesRequest("a".to_owned(), Selection::All(AlertLists::Excluded));
        assert_eq!(serde_json::to_string(&of_tenant).unwrap(), r#"["a","excluded"]"#);
    }
}
