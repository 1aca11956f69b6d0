//! Reads the expressions of dashboards and rules from kube-prometheus's manifests, and turns them into the requests
//! that Grafana and a rule evaluator send.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::pods::{INTERVAL_MS, Pod, node_name};
use super::series::CLUSTER;
use crate::versus::dashboards::workload::Request;
use crate::versus::queries::seconds;

const DASHBOARDS_FILE: &str = "grafana-dashboardDefinitions.yaml";
const RULES_FILE: &str = "kubernetesControlPlane-prometheusRule.yaml";
const DASHBOARDS: [&str; 5] = ["pod", "namespace", "workload", "node", "cluster"];
/// A rule is about pods or containers if its expression contains one of these.
const RULE_METRICS: [&str; 2] = ["kube_pod_", "container_"];
/// The panels ask for a step of at least a minute.
pub(super) const STEP_MS: i64 = 60_000;

/// The queries of one dashboard, or the rules.
pub(super) struct Group {
    pub name: String,
    pub queries: Vec<Query>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Query {
    /// The title of the panel, or the name of the rule.
    pub title: String,
    pub expression: String,
    pub is_instant: bool,
}

impl Query {
    /// Returns the request of a user who looks at `pod`, or at its workload, namespace or node. A range query has as
    /// many steps as fit between the two times.
    pub(super) fn request(&self, pod: &Pod, start_ms: i64, end_ms: i64) -> Request {
        let variables = [
            ("$__rate_interval", format!("{}s", 4 * INTERVAL_MS / 1000)),
            ("$cluster", CLUSTER.to_owned()),
            ("$namespace", pod.namespace.clone()),
            ("$workload", pod.workload.clone()),
            ("$type", pod.owner.workload_type.to_owned()),
            ("$pod", pod.name.clone()),
            // This variable can have several values, so Grafana escapes it for a regular expression.
            ("$node", node_name(pod.machine).replace('.', r"\\.")),
        ];
        let query = variables.iter().fold(self.expression.clone(), |text, (name, value)| text.replace(*name, value));
        let (path, mut parameters) = if self.is_instant {
            ("query", vec![("time", seconds(end_ms))])
        } else {
            let first_ms = start_ms + (end_ms - start_ms) % STEP_MS;
            ("query_range", vec![("start", seconds(first_ms)), ("end", seconds(end_ms)), ("step", seconds(STEP_MS))])
        };
        parameters.push(("query", query));
        Request { path: format!("/api/v1/{path}"), parameters }
    }
}

/// Returns the dashboards and the rules in the folder `manifests`.
pub(super) fn read(manifests: &Path) -> Result<Vec<Group>> {
    let mut groups = dashboards(manifests)?;
    groups.push(rules(&read_yaml(&manifests.join(RULES_FILE))?));
    for group in &groups {
        ensure!(!group.queries.is_empty(), "{} has no queries for the {}", manifests.display(), group.name);
    }
    Ok(groups)
}

pub(super) fn dashboards(manifests: &Path) -> Result<Vec<Group>> {
    let config_maps = read_yaml(&manifests.join(DASHBOARDS_FILE))?;
    DASHBOARDS.iter().map(|name| dashboard(&config_maps, name)).collect()
}

/// Returns a rule file with the groups of all manifests.
pub(super) fn rule_file(manifests: &Path) -> Result<Value> {
    let mut groups = Vec::new();
    for entry in fs::read_dir(manifests).with_context(|| format!("list {}", manifests.display()))? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with("-prometheusRule.yaml") {
            groups.extend(items(&read_yaml(&path)?["spec"]["groups"]).cloned());
        }
    }
    Ok(serde_json::json!({"groups": groups}))
}

fn read_yaml(path: &Path) -> Result<Value> {
    let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    parse_yaml(&text).with_context(|| format!("parse {}", path.display()))
}

fn parse_yaml(text: &str) -> Result<Value> {
    let failure = |problem: pharos_yaml::Problem| anyhow!("{}", problem.message);
    let root = pharos_yaml::first_document(text).map_err(failure)?.0.context("the file is empty")?;
    let document: Option<Value> = pharos_yaml::deserialize(&root.node).map_err(failure)?;
    Ok(document.unwrap_or_default())
}

/// Returns every query of a dashboard. Grafana sends an expression once for each panel that has it.
fn dashboard(config_maps: &Value, name: &str) -> Result<Group> {
    let file = format!("k8s-resources-{name}.json");
    let text = items(&config_maps["items"]).find_map(|config_map| config_map["data"][file.as_str()].as_str());
    let text = text.with_context(|| format!("{DASHBOARDS_FILE} lacks {file}"))?;
    let dashboard: Value = serde_json::from_str(text).with_context(|| format!("parse {file}"))?;
    Ok(Group { name: format!("{name} dashboard"), queries: panel_queries(&dashboard) })
}

/// Returns the queries of a panel and of the panels inside it.
fn panel_queries(panel: &Value) -> Vec<Query> {
    let query = |target: &Value| {
        Some(Query {
            title: panel["title"].as_str().unwrap_or_default().to_owned(),
            expression: target["expr"].as_str()?.to_owned(),
            is_instant: target["instant"] == true,
        })
    };
    items(&panel["targets"]).filter_map(query).chain(items(&panel["panels"]).flat_map(panel_queries)).collect()
}

fn rules(resource: &Value) -> Group {
    let query = |rule: &Value| {
        let title = rule["record"].as_str().or(rule["alert"].as_str())?.to_owned();
        Some(Query { title, expression: rule["expr"].as_str()?.to_owned(), is_instant: true })
    };
    let all = items(&resource["spec"]["groups"]).flat_map(|group| items(&group["rules"])).filter_map(query);
    let queries = all.filter(|rule| RULE_METRICS.iter().any(|part| rule.expression.contains(*part))).collect();
    Group { name: "rules on pods and containers".to_owned(), queries }
}

fn items(list: &Value) -> std::slice::Iter<'_, Value> {
    list.as_array().map_or(&[][..], Vec::as_slice).iter()
}

#[cfg(test)]
mod tests {
    use super::super::pods::schedule;
    use super::*;

    fn query(title: &str, expression: &str, is_instant: bool) -> Query {
        Query { title: title.to_owned(), expression: expression.to_owned(), is_instant }
    }

    #[test]
    fn a_dashboard_has_the_queries_of_its_panels_and_rows() {
        let text = r#"
items:
- data:
    k8s-resources-pod.json: |-
      {"panels": [
        {"title": "A", "targets": [{"expr": "a", "instant": true}]},
        {"title": "Row", "panels": [{"title": "B", "targets": [{"expr": "b"}]}]}
      ]}
"#;
        let config_maps = parse_yaml(text).unwrap();
        assert_eq!(dashboard(&config_maps, "pod").unwrap().queries, [query("A", "a", true), query("B", "b", false)]);
        assert!(dashboard(&config_maps, "node").is_err());
    }

    #[test]
    fn only_rules_on_pods_and_containers_are_taken() {
        let text = "
spec:
  groups:
  - rules:
    - {record: a, expr: kube_pod_a}
    - {alert: B, expr: up == 0}
    - {alert: C, expr: container_c}
";
        let queries = rules(&parse_yaml(text).unwrap()).queries;
        assert_eq!(queries, [query("a", "kube_pod_a", true), query("C", "container_c", true)]);
    }

    #[test]
    fn a_range_query_has_its_variables_replaced_and_a_step_at_its_end() {
        let pod = Pod { machine: 0, ..schedule(1, 10, 1).remove(0) };
        let panel = query("", r#"m{namespace="$namespace",node=~"$node"}[$__rate_interval]"#, false);
        let request = panel.request(&pod, 0, 135_000);
        let sent = r#"m{namespace="team-00",node=~"ip-10-0-0-1\\.eu-west-1\\.compute\\.internal"}[120s]"#;
        let expected = [("start", "15"), ("end", "135"), ("step", "60"), ("query", sent)];
        assert_eq!(request.path, "/api/v1/query_range");
        assert_eq!(request.parameters, expected.map(|(name, value)| (name, value.to_owned())));
    }
}
