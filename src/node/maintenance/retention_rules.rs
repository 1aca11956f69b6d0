//! How long tenants and series are kept, on all nodes: document [`RETENTION_DOCUMENT`].

use pharos_cluster::meta::Documents;
use pharos_promql::ParserOptions;
use tracing::{error, info};

use crate::node::applied_version::AppliedVersion;
use crate::node::{App, Node, RetentionRules};

/// The document that says how long what is kept.
pub const RETENTION_DOCUMENT: &str = "retention.yml";

/// Puts the newest version into force if it is not yet. One that cannot be read changes nothing.
pub(crate) fn apply_new_version(seen: &AppliedVersion, documents: &Documents, node: &Node, options: &ParserOptions) {
    let Some(current) = seen.take_new(documents, RETENTION_DOCUMENT) else { return };
    let version = current.version;
    match RetentionRules::read(&current.content, options) {
        Ok(rules) => {
            info!(version, rules = rules.count(), "using the cluster's document retention.yml");
            node.retention().set_rules(rules);
        }
        Err(err) => {
            error!(version, err, "the cluster's document retention.yml is invalid, the previous rules stay in force");
        }
    }
}

impl App {
    /// Puts another version of the rules into force, if there is one that was not tried yet.
    pub(crate) fn follow_retention(&self) {
        let documents = self.node.meta().documents().borrow().clone();
        apply_new_version(&self.retention_rules, &documents, &self.node, &self.parser_options);
    }
}
