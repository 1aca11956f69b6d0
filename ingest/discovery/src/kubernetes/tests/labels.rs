//! Labels as Prometheus gives them. What is expected was written by a program of its own after the rules in the source of 3.16. A real
//! Prometheus 2.34 that read the same objects gave the same labels, but for those that came later.

use super::super::super::tests::promtool::expected;
use super::*;

/// Names of kept files, and the configurations that they are for.
const CASES: [(&str, &str); 13] = [
    ("pod", "role: pod"),
    (
        "pod-attached",
        "role: pod, attach_metadata: {node: true, namespace: true, deployment: true, job: true, cronjob: true}",
    ),
    (
        "pod-selected",
        "role: pod, namespaces: {names: [shop]}, selectors: [{role: pod, label: 'app.kubernetes.io/name=web', field: 'spec.nodeName=worker-1'}]",
    ),
    (
        "pod-of-nodes",
        "role: pod, attach_metadata: {node: true}, selectors: [{role: node, label: 'kubernetes.io/hostname=worker-2'}]",
    ),
    ("service", "role: service"),
    ("service-attached", "role: service, attach_metadata: {namespace: true}, namespaces: {names: [shop, batch]}"),
    ("endpoints", "role: endpoints"),
    (
        "endpoints-attached",
        "role: endpoints, attach_metadata: {node: true, namespace: true, deployment: true, job: true, cronjob: true}",
    ),
    ("endpointslice", "role: endpointslice"),
    (
        "endpointslice-attached",
        "role: endpointslice, attach_metadata: {node: true, namespace: true, deployment: true, job: true, cronjob: true}",
    ),
    ("node", "role: node"),
    ("ingress", "role: ingress"),
    ("ingress-attached", "role: ingress, attach_metadata: {namespace: true}"),
];

#[tokio::test]
async fn labels_are_those_of_prometheus() {
    let cluster = Cluster::start().await;
    cluster.put_all(OBJECTS);
    let mut wrong = Vec::new();
    for (name, config) in CASES {
        let reported = Running::of(&cluster, config).next().await;
        let server = cluster.server.url("");
        let config = format!("kubernetes_sd_configs: [{{api_server: '{server}', {config}}}]");
        let Some(expected) = expected(&format!("kubernetes/{name}"), &config).await else {
            println!("{name}: this promtool does not know the configuration");
            continue;
        };
        wrong.extend(expected.difference(&reported).map(|line| format!("{name}: missing {line}")));
        wrong.extend(reported.difference(&expected).map(|line| format!("{name}: not in Prometheus {line}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
