//! The kinds of objects, and the identity of an object.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    ServiceMonitor,
    PodMonitor,
    Probe,
    ScrapeConfig,
    PrometheusRule,
    AlertmanagerConfig,
    /// The object whose settings are adopted.
    Prometheus,
}

impl Kind {
    /// The kinds that selectors apply to.
    pub const SELECTABLE: [Self; 6] = [
        Self::ServiceMonitor,
        Self::PodMonitor,
        Self::Probe,
        Self::ScrapeConfig,
        Self::PrometheusRule,
        Self::AlertmanagerConfig,
    ];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::SELECTABLE.into_iter().chain([Self::Prometheus]).find(|kind| kind.name() == name)
    }

    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// Returns the name of the kind in the paths of the API.
    pub fn resource(self) -> &'static str {
        self.names().1
    }

    pub fn api_version(self) -> &'static str {
        match self {
            Self::ScrapeConfig | Self::AlertmanagerConfig => "monitoring.coreos.com/v1alpha1",
            _ => "monitoring.coreos.com/v1",
        }
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::ServiceMonitor => ("ServiceMonitor", "servicemonitors"),
            Self::PodMonitor => ("PodMonitor", "podmonitors"),
            Self::Probe => ("Probe", "probes"),
            Self::ScrapeConfig => ("ScrapeConfig", "scrapeconfigs"),
            Self::PrometheusRule => ("PrometheusRule", "prometheusrules"),
            Self::AlertmanagerConfig => ("AlertmanagerConfig", "alertmanagerconfigs"),
            Self::Prometheus => ("Prometheus", "prometheuses"),
        }
    }

    /// Returns how the names of its jobs and rule files begin, as in `serviceMonitor/`.
    pub(crate) fn prefix(self) -> String {
        let (first, rest) = self.name().split_at(1);
        format!("{}{rest}/", first.to_lowercase())
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId {
    pub kind: Kind,
    pub namespace: String,
    pub name: String,
}

impl ObjectId {
    pub fn of(kind: Kind, object: &Value) -> Self {
        let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        Self { kind, namespace: namespace.to_owned(), name: name.to_owned() }
    }

    /// Returns the name of its job or rule file, such as `probe/shop/pages`.
    pub(crate) fn path(&self) -> String {
        format!("{}{}/{}", self.kind.prefix(), self.namespace, self.name)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}
