//! The administrator's settings: which objects are selected, and what each namespace may do.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use pharos_alertmanager::config::Global;
use pharos_alertmanager::matcher::Grammar;
use pharos_config::{Config, GlobalConfig};
use pharos_model::TenantId;
use pharos_promql::ParserOptions;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::kind::{Kind, ObjectId};
use crate::rejection::Rejection;
use crate::selector::{Labels, Selector};

/// The label that Kubernetes gives every namespace.
pub(crate) const NAMESPACE_NAME_LABEL: &str = "kubernetes.io/metadata.name";
/// The entry of [`Policy::trusted_namespaces`] that trusts all of them.
pub(crate) const ALL_NAMESPACES: &str = "*";

#[derive(Clone, Debug)]
pub struct Policy {
    /// A kind without an entry is selected everywhere.
    pub selections: BTreeMap<Kind, Selection>,
    /// The namespace of the nodes, which the default matcher strategy exempts.
    pub own_namespace: String,
    /// The namespaces whose objects may use the files and the identity of the nodes. `*` stands for all.
    pub trusted_namespaces: BTreeSet<String>,
    pub tenancy: Tenancy,
    pub matcher_strategy: MatcherStrategy,
    pub limits: Limits,
    /// The namespace and name of the operator's kubelet Service, which Node objects replace. An empty name stands for
    /// that of the monitor, as in kube-prometheus and its chart.
    pub kubelet_service: Option<(String, String)>,
    pub global: GlobalConfig,
    /// The names of the jobs in `prometheus.yml`.
    pub reserved_jobs: BTreeSet<String>,
    pub parser: ParserOptions,
    /// The `global` section of `alertmanager.yml`.
    pub alertmanager: Global,
    pub grammar: Grammar,
    /// The `Prometheus` object that [`Policy::adopt`] has accepted.
    pub adopted: Option<Value>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            selections: BTreeMap::new(),
            own_namespace: String::new(),
            trusted_namespaces: BTreeSet::new(),
            tenancy: Tenancy::default(),
            matcher_strategy: MatcherStrategy::default(),
            limits: Limits::default(),
            kubelet_service: Some(("kube-system".to_owned(), String::new())),
            global: Config::default().global,
            reserved_jobs: BTreeSet::new(),
            parser: ParserOptions::default(),
            alertmanager: Global::default(),
            grammar: Grammar::default(),
            adopted: None,
        }
    }
}

impl Policy {
    /// Returns the reason if the object is not selected.
    pub fn select(&self, kind: Kind, object: &Value, namespace_labels: &Labels) -> Result<(), String> {
        let Some(Selection { objects, namespaces }) = self.selections.get(&kind) else { return Ok(()) };
        let Some(objects) = objects else { return Err(format!("there is no selector for {kind} objects")) };
        let mut namespace_labels = namespace_labels.clone();
        namespace_labels.insert(NAMESPACE_NAME_LABEL.to_owned(), ObjectId::of(kind, object).namespace);
        if !namespaces.matches(&namespace_labels) {
            return Err(format!("the labels of its namespace do not match the selector {namespaces}"));
        }
        if !objects.matches(&Labels::deserialize(&object["metadata"]["labels"]).unwrap_or_default()) {
            return Err(format!("its labels do not match the selector {objects}"));
        }
        Ok(())
    }

    pub fn is_trusted(&self, namespace: &str) -> bool {
        self.trusted_namespaces.contains(namespace) || self.trusted_namespaces.contains(ALL_NAMESPACES)
    }

    /// Returns the tenant that the objects of a namespace belong to.
    pub fn tenant(&self, namespace: &str, namespace_labels: &Labels) -> Result<TenantId, Rejection> {
        let name = match &self.tenancy {
            Tenancy::Single => None,
            Tenancy::NamespaceName => (!self.is_trusted(namespace)).then_some(namespace),
            Tenancy::NamespaceLabel(label) => namespace_labels.get(label).map(String::as_str),
        };
        let tenant = name.map_or_else(|| Ok(TenantId::anonymous()), TenantId::new);
        tenant.map_err(|error| Rejection::at("the tenant of its namespace", error))
    }

    /// Returns a field of the adopted object's `spec`, or null.
    pub(crate) fn adopted_field(&self, name: &str) -> &Value {
        static NULL: Value = Value::Null;
        self.adopted.as_ref().map_or(&NULL, |prometheus| &prometheus["spec"][name])
    }

    /// Returns the adopted `enforcedNamespaceLabel`, unless the object is excluded from it.
    pub(crate) fn enforced_label(&self, id: &ObjectId) -> Option<&str> {
        let entries = |name| self.adopted_field(name).as_array().into_iter().flatten();
        let is_excluded = entries("excludedFromEnforcement").any(|entry| {
            let name = entry["name"].as_str().filter(|name| !name.is_empty());
            entry["resource"] == id.kind.resource()
                && entry["namespace"] == id.namespace
                && name.is_none_or(|name| name == id.name)
        });
        let is_excluded_rule = entries("prometheusRulesExcludedFromEnforce").any(|entry| {
            id.kind == Kind::PrometheusRule && entry["ruleNamespace"] == id.namespace && entry["ruleName"] == id.name
        });
        let label = self.adopted_field("enforcedNamespaceLabel").as_str();
        label.filter(|label| !label.is_empty() && !is_excluded && !is_excluded_rule)
    }
}

/// The objects of one kind that are selected. The default selects all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Selection {
    /// `None` selects no object.
    pub objects: Option<Selector>,
    pub namespaces: Selector,
}

impl Default for Selection {
    fn default() -> Self {
        Self { objects: Some(Selector::default()), namespaces: Selector::default() }
    }
}

/// How namespaces are mapped to tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tenancy {
    /// Everything belongs to `anonymous`.
    #[default]
    Single,
    /// An untrusted namespace is the tenant of the same name.
    NamespaceName,
    /// The tenant is the value of this label of the namespace, or `anonymous`.
    NamespaceLabel(String),
}

/// Whose routes and inhibit rules match only the alerts of their own namespace. The names are the operator's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MatcherStrategy {
    OnNamespace,
    #[default]
    OnNamespaceExceptForAlertmanagerNamespace,
    None,
}

impl FromStr for MatcherStrategy {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::deserialize(Value::from(name)).map_err(|error| error.to_string())
    }
}

/// The limits of each untrusted namespace. 0 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    pub objects: usize,
    /// A job counts once for each of its discovery mechanisms.
    pub jobs: usize,
    pub rules: usize,
    pub integrations: usize,
    /// Routes and inhibit rules.
    pub routes: usize,
    /// The estimated memory of the configuration, including its regular expressions.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { objects: 500, jobs: 1000, rules: 5000, integrations: 200, routes: 1000, bytes: 256 << 20 }
    }
}
