//! A configuration, with what follows from it for each alert.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::Config;
use crate::deliver::decide::Integration;
use crate::route::Tree;

/// Kinds of receivers that open an incident for a group of alerts, and close it.
const KEEP_INCIDENTS: [&str; 5] = ["pagerduty", "opsgenie", "victorops", "jira", "incidentio"];

#[derive(Debug)]
pub struct ActiveConfig {
    pub config: Config,
    pub routes: Tree,
    /// Of two nodes the one with the higher version is right.
    pub version: u64,
    integrations: BTreeMap<String, Vec<IntegrationRef>>,
}

/// An integration of a receiver, by its kind and its place among those of that kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntegrationRef {
    pub kind: &'static str,
    pub index: usize,
    /// Among all of the receiver.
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

    /// In the order in which they are notified; none for a receiver that is not configured.
    pub fn integrations(&self, receiver: &str) -> &[IntegrationRef] {
        self.integrations.get(receiver).map_or(&[], Vec::as_slice)
    }

    pub fn integration(&self, receiver: &str, kind: &str, index: usize) -> Option<&IntegrationRef> {
        self.integrations(receiver).iter().find(|it| (it.kind, it.index) == (kind, index))
    }
}
