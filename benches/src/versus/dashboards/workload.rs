//! The queries of the dashboards benchmark, in the forms in which Grafana and rule files send them.

use super::fleet::instance;
use crate::versus::queries::seconds;
use crate::versus::remote_write::INTERVAL_MS;

/// Each request replaces `$host` with another host.
const HOST_PANELS: &[&str] = &[
    r#"node_load1{instance="$host",job="node"}"#,
    r#"node_memory_MemTotal_bytes{instance="$host",job="node"} - node_memory_MemAvailable_bytes{instance="$host",job="node"}"#,
    r#"sum by (mode) (rate(node_cpu_seconds_total{instance="$host",job="node"}[1m]))"#,
    r#"rate(node_network_receive_bytes_total{instance=~"$host",job="node",device!="lo"}[1m]) * 8"#,
    r#"rate(node_disk_read_bytes_total{instance="$host",job="node",device=~"vd.*|sd.*"}[1m])"#,
    r#"100 * (1 - avg(rate(node_cpu_seconds_total{instance="$host",mode="idle"}[5m])))"#,
];
/// Each entry is a path below `/api/v1/`, and optionally a selector.
const VARIABLES: &[&str] = &[
    "label/job/values",
    "label/__name__/values",
    "labels",
    r#"label/instance/values node_uname_info{job="node"}"#,
    r#"label/device/values node_network_receive_bytes_total{instance="$host",job="node"}"#,
    r#"series node_uname_info{job="node"}"#,
    r#"series {instance="$host"}"#,
];
const ALERT_RULES: &[&str] = &[
    "node_load1 > 100",
    "node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.1",
    r#"1 - avg by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m])) > 0.99"#,
    "rate(node_network_receive_errs_total[5m]) > 0",
    r#"predict_linear(node_filesystem_avail_bytes{fstype!="tmpfs"}[30m], 3600) < 0"#,
    r#"absent(node_uname_info{job="node"})"#,
];
const FLEET_PANELS: &[&str] = &[
    "node_load1",
    "sum by (mode) (rate(node_cpu_seconds_total[1m]))",
    r#"1 - avg by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m]))"#,
    "sum(rate(node_network_receive_bytes_total[1m]))",
    "quantile(0.9, node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes)",
];

/// A kind of query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    HostPanels,
    Variables,
    AlertRules,
    FleetPanels,
}

impl Group {
    pub(super) const ALL: [Self; 4] = [Self::HostPanels, Self::Variables, Self::AlertRules, Self::FleetPanels];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::HostPanels => "one host's panels",
            Self::Variables => "variables",
            Self::AlertRules => "alert rules",
            Self::FleetPanels => "fleet-wide panels",
        }
    }

    pub(super) fn queries(self) -> &'static [&'static str] {
        match self {
            Self::HostPanels => HOST_PANELS,
            Self::Variables => VARIABLES,
            Self::AlertRules => ALERT_RULES,
            Self::FleetPanels => FLEET_PANELS,
        }
    }
}

pub(super) struct Request {
    pub path: String,
    pub parameters: Vec<(&'static str, String)>,
}

/// The hosts and times that the queries cover.
pub(super) struct Workload {
    pub hosts: usize,
    pub start_ms: i64,
    pub steps: usize,
}

impl Workload {
    pub(super) fn request(&self, group: Group, query: &str, turn: usize) -> Request {
        let query = query.replace("$host", &instance(turn % self.hosts));
        let end_ms = self.start_ms + (self.steps as i64 - 1) * INTERVAL_MS;
        let range = vec![("start", seconds(self.start_ms)), ("end", seconds(end_ms))];
        let (path, parameters) = match group {
            Group::HostPanels | Group::FleetPanels => {
                ("query_range", [range, vec![("step", seconds(INTERVAL_MS)), ("query", query.clone())]].concat())
            }
            Group::AlertRules => ("query", vec![("time", seconds(end_ms)), ("query", query.clone())]),
            Group::Variables => match query.split_once(' ') {
                Some((path, selector)) => (path, [range, vec![("match[]", selector.to_owned())]].concat()),
                None => (query.as_str(), range),
            },
        };
        Request { path: format!("/api/v1/{path}"), parameters }
    }
}
