//! Estimates the memory that a tenant's Alertmanager takes without alerts. The constants are rounded up from the
//! resident memory of nodes with many configurations of each kind.

use std::collections::BTreeMap;

use pharos_template::parsed_bytes;

use crate::config::{Config, GroupBy, Integration, Route};

/// The dispatcher, its tasks and its journal.
const ALERTMANAGER_BYTES: usize = 32 << 10;
const INTEGRATION_BYTES: usize = 4 << 10;
/// An HTTP client, or the TLS settings of an email integration.
const CLIENT_BYTES: usize = 18 << 10;
const ROUTE_BYTES: usize = 1 << 10;
/// A name or a label that a route has or inherits.
const ROUTE_SETTING_BYTES: usize = 64;
/// The size of the parsed configuration for each byte of its YAML.
const PARSED_FACTOR: usize = 4;

pub(super) fn of_config(config: &Config) -> usize {
    let integrations: Vec<&Integration> = config.receivers.iter().flat_map(|it| &it.integrations).collect();
    let has_own_client = |(at, integration): &(usize, &&Integration)| {
        matches!(integration, Integration::Email(_))
            || integrations[..*at].iter().all(|it| it.http() != integration.http())
    };
    let clients = integrations.iter().enumerate().filter(has_own_client).count();
    let senders = integrations.len() * INTEGRATION_BYTES + clients * CLIENT_BYTES;
    ALERTMANAGER_BYTES + senders + of_route(&config.route, 0) + PARSED_FACTOR * config.yaml_bytes()
}

pub(super) fn of_templates(files: &BTreeMap<String, String>) -> usize {
    files.values().map(|text| parsed_bytes(text)).sum()
}

fn of_route(route: &Route, inherited_bytes: usize) -> usize {
    let labels = route.labels.iter().map(|(name, value)| ROUTE_SETTING_BYTES + name.len() + value.len());
    let group_by = match &route.group_by {
        Some(GroupBy::Labels(names)) => names.iter().map(|name| ROUTE_SETTING_BYTES + name.len()).sum(),
        _ => 0,
    };
    let settings_bytes = inherited_bytes + labels.sum::<usize>() + group_by;
    ROUTE_BYTES + settings_bytes + route.routes.iter().map(|child| of_route(child, settings_bytes)).sum::<usize>()
}
