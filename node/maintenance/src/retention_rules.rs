//! Applies the document [`RETENTION_DOCUMENT`], which sets the retention of tenants and series on all nodes.

use pharos_cluster::meta::Documents;
use pharos_promql::ParserOptions;
use pharos_replica::applied_version::AppliedVersion;
use tracing::{error, info, warn};

use crate::retention::{Retention, RetentionRules};

/// The name of the document with the retention rules.
pub const RETENTION_DOCUMENT: &str = "retention.yml";
/// The document in which a restore lists, one per line, the documents that it could not bring back and that may set the
/// retention. Nothing is deleted until all of them exist.
pub const AWAITED_DOCUMENT: &str = "awaited-documents";

/// Applies the newest version of the document, unless it has already been tried. An invalid version changes nothing.
pub fn apply_new_version(seen: &AppliedVersion, documents: &Documents, retention: &Retention, options: &ParserOptions) {
    // The rules must be in effect before a suspension ends.
    apply_rules(seen, documents, retention, options);
    let listed = documents.get(AWAITED_DOCUMENT).map_or("", |listed| listed.current().content.as_str());
    let awaited: Vec<&str> = listed.split_whitespace().filter(|name| documents.get(name).is_none()).collect();
    match (retention.is_suspended(), awaited.is_empty()) {
        (false, false) => warn!(
            documents = awaited.join(","),
            "retention is suspended, because the restore could not bring back documents that may set it: push them with `pharos cluster config push`, or push an empty file if there was none"
        ),
        (true, true) => info!("retention is no longer suspended"),
        _ => {}
    }
    retention.set_suspended(!awaited.is_empty());
}

fn apply_rules(seen: &AppliedVersion, documents: &Documents, retention: &Retention, options: &ParserOptions) {
    let Some(current) = seen.take_new(documents, RETENTION_DOCUMENT) else { return };
    let version = current.version;
    match RetentionRules::read(&current.content, options) {
        Ok(rules) => {
            info!(version, rules = rules.count(), "using the cluster's document retention.yml");
            retention.set_rules(rules);
        }
        Err(err) => {
            error!(version, err, "the cluster's document retention.yml is invalid, the previous rules stay in effect");
        }
    }
}
