//! The flags that select the Prometheus Operator's objects, and say how far their namespaces are trusted.

use pharos_operator::{Kind, ObjectId, Policy, Selector, Tenancy};

use super::FlagError;
use super::reader::FlagReader;

#[derive(Clone, Debug)]
pub struct KubernetesFlags {
    /// Empty means the cluster that this pod runs in.
    pub kubeconfig: String,
    pub kinds: Vec<Kind>,
    /// The namespaces to watch. Empty means all.
    pub namespaces: Vec<String>,
    /// Whether Namespace objects are watched, which needs a cluster-wide permission.
    pub reads_namespaces: bool,
    /// The `Prometheus` object to adopt.
    pub prometheus: Option<ObjectId>,
    /// The policy, without the settings that come from the configuration and the adopted object.
    pub policy: Policy,
}

impl KubernetesFlags {
    /// Returns `None` unless the node reads objects.
    pub(super) fn read(read: &FlagReader<'_>) -> Result<Option<Box<Self>>, FlagError> {
        if !read.bool("kubernetes.read-objects") {
            return Ok(None);
        }

        let mut policy = Policy {
            own_namespace: read.0["kubernetes.own-namespace"].clone(),
            trusted_namespaces: list(&read.0["kubernetes.trusted-namespaces"]).map(str::to_owned).collect(),
            tenancy: parse(read, "kubernetes.tenants", tenancy)?,
            matcher_strategy: parse(read, "kubernetes.matcher-strategy", str::parse)?,
            limits: parse(read, "kubernetes.namespace-limits", |text| {
                let limits = pharos_config::load::parse(&format!("{{{}}}", text.replace('=', ": ")));
                limits.map(Option::unwrap_or_default).map_err(|error| error.to_string())
            })?,
            kubelet_service: parse(read, "kubernetes.kubelet-service", |text| {
                let (namespace, name) = text.split_once('/').unwrap_or((text, ""));
                Ok((!text.is_empty()).then(|| (namespace.to_owned(), name.to_owned())))
            })?,
            ..Policy::default()
        };
        policy.trusted_namespaces.insert(policy.own_namespace.clone());

        for (kind, selector) in parse(read, "kubernetes.selector", selectors)? {
            policy.selections.entry(kind).or_default().objects = Some(selector);
        }

        let of_namespaces = parse(read, "kubernetes.namespace-selector", selectors)?;
        let namespaces: Vec<String> = list(&read.0["kubernetes.namespaces"]).map(str::to_owned).collect();
        let needs_labels = !of_namespaces.is_empty() || matches!(policy.tenancy, Tenancy::NamespaceLabel(_));
        for (kind, selector) in of_namespaces {
            policy.selections.entry(kind).or_default().namespaces = selector;
        }

        let kinds: Vec<Kind> = parse(read, "kubernetes.kinds", |text| list(text).map(kind).collect())?;
        Ok(Some(Box::new(Self {
            kubeconfig: read.0["kubernetes.kubeconfig"].clone(),
            kinds: if kinds.is_empty() { Kind::SELECTABLE.to_vec() } else { kinds },
            reads_namespaces: namespaces.is_empty() || needs_labels,
            namespaces,
            prometheus: parse(read, "kubernetes.prometheus", prometheus)?,
            policy,
        })))
    }
}

fn parse<T>(
    read: &FlagReader<'_>,
    flag: &'static str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, FlagError> {
    parse(&read.0[flag]).map_err(|reason| read.error(flag, reason))
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn kind(name: &str) -> Result<Kind, String> {
    let unknown = || format!("{name:?} is not one of {}", Kind::SELECTABLE.map(Kind::name).join(", "));
    Kind::SELECTABLE.into_iter().find(|kind| kind.name() == name).ok_or_else(unknown)
}

/// Parses `[KIND:]SELECTOR;...`. A later selector of a kind replaces an earlier one.
fn selectors(text: &str) -> Result<Vec<(Kind, Selector)>, String> {
    let mut selectors = Vec::new();
    for part in text.split(';').filter(|part| !part.trim().is_empty()) {
        let (kinds, selector) = match part.split_once(':') {
            Some((name, selector)) => (vec![kind(name.trim())?], selector),
            None => (Kind::SELECTABLE.to_vec(), part),
        };
        let selector: Selector = selector.parse()?;
        selectors.extend(kinds.into_iter().map(|kind| (kind, selector.clone())));
    }
    Ok(selectors)
}

fn tenancy(text: &str) -> Result<Tenancy, String> {
    match (text, text.strip_prefix("label:")) {
        ("", _) => Ok(Tenancy::Single),
        ("namespace", _) => Ok(Tenancy::NamespaceName),
        (_, Some(label)) if !label.is_empty() => Ok(Tenancy::NamespaceLabel(label.to_owned())),
        _ => Err("must be namespace or label:NAME".to_owned()),
    }
}

fn prometheus(text: &str) -> Result<Option<ObjectId>, String> {
    match text.split_once('/') {
        Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() => {
            Ok(Some(ObjectId { kind: Kind::Prometheus, namespace: namespace.to_owned(), name: name.to_owned() }))
        }
        None if text.is_empty() => Ok(None),
        _ => Err("must be NAMESPACE/NAME".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    #[test]
    fn a_kind_can_have_its_own_selector_and_a_mistake_is_refused() {
        let read = |flag: &str| parse(&["--kubernetes.read-objects", flag]).map(|it| it.kubernetes.unwrap().policy);
        let selections = read("--kubernetes.selector=a=b,c in (d,e); Probe: team").unwrap().selections;
        assert_eq!(selections[&Kind::Probe].objects, "team".parse().ok());
        assert_eq!(selections[&Kind::PodMonitor].objects, "a=b,c in (d,e)".parse().ok());
        assert_eq!(read("--kubernetes.namespace-limits=jobs=7,rules=0").unwrap().limits.jobs, 7);
        for flag in ["selector=Pod:a", "tenants=label", "prometheus=k8s", "namespace-limits=job=1", "kinds=Secret"] {
            assert!(read(&format!("--kubernetes.{flag}")).is_err(), "{flag}");
        }
    }
}
