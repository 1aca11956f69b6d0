//! The configuration in effect, with the routing tree and the index of integrations that are derived from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::Config;
use crate::deliver::decide::Integration;
use crate::route::Tree;

/// The kinds of integration that open an incident for an alert group and later close it.
const KEEP_INCIDENTS: [&str; 5] = ["pagerduty", "opsgenie", "victorops", "jira", "incidentio"];

#[derive(Debug)]
pub struct ActiveConfig {
    pub config: Config,
    pub routes: Tree,
    /// The version of the configuration. If the lease claims of two nodes compete, the higher version wins.
    pub version: u64,
    integrations: BTreeMap<String, Vec<IntegrationRef>>,
}

/// Identifies an integration of a receiver by its kind and its index among the integrations of that kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntegrationRef {
    pub kind: &'static str,
    pub index: usize,
    /// The position among all integrations of the receiver.
    pub position: usize,
    pub integration: Integration,
}

impl ActiveConfig {
    pub fn new(config: Config, version: u64) -> Arc<Self> {
        let of = |receiver: &crate::config::Receiver| {
            let mut known: Vec<IntegrationRef> = Vec::with_capacity(receiver.integrations.len());
            for (position, integration) in receiver.integrations.iter().enumerate() {
                let kind = integration.kind();
                let index = known.iter().filter(|other| other.kind == kind).count();
                let keeps_incidents = KEEP_INCIDENTS.contains(&kind);
                let send_resolved = integration.send_resolved();
                let integration = Integration { send_resolved, keeps_incidents };
                known.push(IntegrationRef { kind, index, position, integration });
            }
            (receiver.name.clone(), known)
        };
        let integrations = config.receivers.iter().map(of).collect();
        let routes = Tree::new(&config.route);
        Arc::new(Self { config, routes, version, integrations })
    }

    /// Returns a receiver's integrations in notification order. The list is empty if the receiver is not configured.
    pub fn integrations(&self, receiver: &str) -> &[IntegrationRef] {
        self.integrations.get(receiver).map_or(&[], Vec::as_slice)
    }

    /// Returns the digest of a receiver's settings. It is 0 if the receiver is not configured, or if it comes from a
    /// Kubernetes object, which all nodes share.
    pub(super) fn settings(&self, receiver: &str) -> u64 {
        self.config.receiver_digests.get(receiver).copied().unwrap_or(0)
    }

    pub fn integration(&self, receiver: &str, kind: &str, index: usize) -> Option<&IntegrationRef> {
        self.integrations(receiver).iter().find(|it| (it.kind, it.index) == (kind, index))
    }
}
