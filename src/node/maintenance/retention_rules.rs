//! Applies the document [`RETENTION_DOCUMENT`], which sets the retention of tenants and series on all nodes.

use pharos_cluster::meta::Documents;
use pharos_promql::ParserOptions;
use tracing::{error, info};

use crate::node::applied_version::AppliedVersion;
use crate::node::{App, Node, RetentionRules};

/// The name of the document with the retention rules.
pub const RETENTION_DOCUMENT: &str = "retention.yml";

/// Applies the newest version of the document, unless it has already been tried. An invalid version changes nothing.
pub(crate) fn apply_new_version(seen: &AppliedVersion, documents: &Documents, node: &Node, options: &ParserOptions) {
    let Some(current) = seen.take_new(documents, RETENTION_DOCUMENT) else { return };
    let version = current.version;
    match RetentionRules::read(&current.content, options) {
        Ok(rules) => {
            info!(version, rules = rules.count(), "using the cluster's document retention.yml");
            node.retention().set_rules(rules);
        }
        Err(err) => {
            error!(version, err, "the cluster's document retention.yml is invalid, the previous rules stay in effect");
        }
    }
}

impl App {
    /// Applies the newest version of the retention rules, unless it has already been tried.
    pub(crate) fn follow_retention(&self) {
        let documents = self.node.meta().documents().borrow().clone();
        apply_new_version(&self.retention_rules, &documents, &self.node, &self.parser_options);
    }
}
