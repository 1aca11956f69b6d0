//! What Kubernetes objects add to the rules and the Alertmanager of each tenant.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alertmanager::send::SenderOptions;
use pharos_alertmanager::untrusted::Loaded;
use pharos_http_client::firewall::Firewall;
use pharos_operator::Fragment;
use pharos_rules::configured_group::ConfiguredGroup;

/// An Alertmanager configuration that notifies no receiver.
pub(super) const NOBODY: &str = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n";

pub(crate) type ObjectsByTenant = BTreeMap<String, Arc<AlertingObjects>>;
/// Why the jobs or receivers of an object do not work on this node, by their names. Whoever builds them fills it in.
pub(crate) type Failures = Arc<Mutex<BTreeMap<String, String>>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AlertingObjects {
    pub groups: Vec<ConfiguredGroup>,
    pub routings: Vec<Routing>,
}

/// One translation of an `AlertmanagerConfig`.
#[derive(Clone, Debug)]
pub(crate) struct Routing {
    pub fragment: Arc<Fragment>,
    pub failures: Failures,
}

impl PartialEq for Routing {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.failures, &other.failures)
    }
}

/// Adds routings to a configuration. One that cannot be added does not affect the others.
pub(super) fn merge(routings: &[Routing], loaded: &mut Loaded, options: &SenderOptions, firewall: &Firewall) {
    // Each route is inserted at the front.
    for Routing { fragment, failures } in routings.iter().rev() {
        let failed = fragment.merge_into(loaded, options, firewall);
        let failed = failed.unwrap_or_else(|rejection| [("route".to_owned(), rejection)].into());
        *failures.lock() = failed.into_iter().map(|(name, rejection)| (name, rejection.to_string())).collect();
    }
}
