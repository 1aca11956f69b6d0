//! Derives from a configuration which objects need to be watched.

use pharos_config::discovery::{KubernetesRole, KubernetesSdConfig};

use super::kind::Kind;

/// Objects of one kind that are listed and then watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Watch {
    pub(super) kind: Kind,
    /// `None` means all namespaces.
    pub(super) namespace: Option<String>,
    pub(super) label_selector: String,
    pub(super) field_selector: String,
    /// Whether discovery proceeds without these objects if they cannot be read.
    pub(super) is_optional: bool,
}

/// Returns the watches that a configuration needs. `own` is the namespace of this process's pod, if the configuration
/// sets `own_namespace`.
pub(super) fn watches(config: &KubernetesSdConfig, role: KubernetesRole, own: Option<&str>) -> Vec<Watch> {
    let watch = |kind: Kind, namespace: Option<&String>| {
        let selector = config.selectors.iter().find(|selector| selector.role.is_some_and(|of| Kind::of(of) == kind));
        let selector = selector.cloned().unwrap_or_default();
        Watch {
            kind,
            namespace: namespace.cloned(),
            label_selector: selector.label,
            field_selector: selector.field,
            is_optional: false,
        }
    };

    let attach = &config.attach_metadata;
    let has_pods = matches!(role, KubernetesRole::Pod | KubernetesRole::Endpoints | KubernetesRole::EndpointSlice);
    let mut kinds = vec![Kind::of(role)];
    if matches!(role, KubernetesRole::Endpoints | KubernetesRole::EndpointSlice) {
        kinds.extend([Kind::Service, Kind::Pod]);
    }
    if has_pods && attach.deployment {
        kinds.push(Kind::ReplicaSet);
    }
    if has_pods && (attach.job || attach.cronjob) {
        kinds.push(Kind::Job);
    }

    let mut watches = Vec::new();
    if role == KubernetesRole::Node {
        return vec![watch(Kind::Node, None)];
    }
    for namespace in namespaces(config, own) {
        watches.extend(kinds.iter().map(|kind| Watch {
            // Prometheus also waits for ReplicaSets and Jobs only in the `pod` role.
            is_optional: matches!(kind, Kind::ReplicaSet | Kind::Job) && role != KubernetesRole::Pod,
            ..watch(*kind, namespace.as_ref())
        }));
    }

    if has_pods && attach.node {
        watches.push(watch(Kind::Node, None));
    }
    if attach.namespace {
        watches.push(watch(Kind::Namespace, None));
    }

    watches
}

/// Returns the namespaces to watch, without duplicates. `None` means all namespaces.
fn namespaces(config: &KubernetesSdConfig, own: Option<&str>) -> Vec<Option<String>> {
    let mut names = config.namespaces.names.clone();
    names.extend(own.map(str::to_owned));
    names.sort();
    names.dedup();
    // An empty name means all namespaces.
    if names.first().is_none_or(String::is_empty) { vec![None] } else { names.into_iter().map(Some).collect() }
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;

    use super::*;

    fn planned(config: &str, own: Option<&str>) -> Vec<String> {
        let config: KubernetesSdConfig = parse(config).unwrap().unwrap();
        let watches = watches(&config, config.role.unwrap(), own);
        let shown = |watch: Watch| {
            let selectors = format!(" {} {}", watch.label_selector, watch.field_selector);
            let optional = if watch.is_optional { " optional" } else { "" };
            format!("{}{}{optional}", watch.kind.path(watch.namespace.as_deref()), selectors.trim_end())
        };
        watches.into_iter().map(shown).collect()
    }

    #[test]
    fn a_role_watches_the_resources_that_its_labels_need() {
        let check = |config: &str, own: Option<&str>, expected: &[&str]| assert_eq!(planned(config, own), expected);
        check("{role: pod}", None, &["/api/v1/pods"]);
        check("{role: node, attach_metadata: {node: true, namespace: true}}", None, &["/api/v1/nodes"]);
        check(
            "{role: endpointslice, namespaces: {names: [a]}, attach_metadata: {deployment: true}}",
            None,
            &[
                "/apis/discovery.k8s.io/v1/namespaces/a/endpointslices",
                "/api/v1/namespaces/a/services",
                "/api/v1/namespaces/a/pods",
                "/apis/apps/v1/namespaces/a/replicasets optional",
            ],
        );
        check(
            "{role: pod, namespaces: {own_namespace: true, names: [b, b]}, attach_metadata: {node: true, namespace: true, cronjob: true}, \
             selectors: [{role: pod, label: 'a=b', field: 'spec.x=y'}, {role: node, label: c}]}",
            Some("own"),
            &[
                "/api/v1/namespaces/b/pods a=b spec.x=y",
                "/apis/batch/v1/namespaces/b/jobs",
                "/api/v1/namespaces/own/pods a=b spec.x=y",
                "/apis/batch/v1/namespaces/own/jobs",
                "/api/v1/nodes c",
                "/api/v1/namespaces",
            ],
        );
        check(
            "{role: ingress, attach_metadata: {namespace: true}}",
            None,
            &["/apis/networking.k8s.io/v1/ingresses", "/api/v1/namespaces"],
        );
    }
}
