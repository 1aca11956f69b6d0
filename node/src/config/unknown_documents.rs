//! Refuses documents that no node reads. A misspelled `auth.yaml` would otherwise leave the cluster open without a word.

use pharos_auth::AUTH_DOCUMENT;
use pharos_cluster::meta::Documents;
use pharos_maintenance::retention_rules::{AWAITED_DOCUMENT, RETENTION_DOCUMENT};
use pharos_write::tenant_limits::LIMITS_DOCUMENT;

use super::source::CONFIG_DOCUMENT;
use crate::alerting::alertmanager::ALERTMANAGER_DOCUMENT;
use crate::alerting::rules::shared::is_rule_document;
use crate::dropping::DROP_DOCUMENT;
use crate::views::VIEWS_DOCUMENT;

/// The documents that operators write.
const KNOWN: [&str; 7] = [
    ALERTMANAGER_DOCUMENT,
    AUTH_DOCUMENT,
    DROP_DOCUMENT,
    LIMITS_DOCUMENT,
    CONFIG_DOCUMENT,
    RETENTION_DOCUMENT,
    VIEWS_DOCUMENT,
];

/// Checks the text of a document with an unknown name. It may only remove one that an older release has stored.
pub(super) fn check(documents: &Documents, name: &str, text: &str) -> Result<(), String> {
    if text.trim().is_empty() && documents.get(name).is_some() {
        return Ok(());
    }
    Err(format!("no node reads a document of that name; the known names are {}, and rules/NAME.yml", KNOWN.join(", ")))
}

/// Returns a problem of the cluster status for each stored document that no node reads.
pub(crate) fn problems(documents: &Documents) -> Vec<String> {
    documents
        .listed()
        .filter(|(name, _)| !KNOWN.contains(name) && *name != AWAITED_DOCUMENT && !is_rule_document(name))
        .filter(|(_, document)| !document.current().content.trim().is_empty())
        .map(|(name, _)| {
            format!(
                "No node reads the document {name}. Push it under the right name, and remove it with `pharos cluster config push {name} /dev/null`."
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stored(name: &str, content: &str) -> Documents {
        serde_json::from_value(json!({name: {"versions": [{"version": 1, "at_ms": 0, "content": content}]}})).unwrap()
    }

    #[test]
    fn an_unknown_document_can_only_be_removed() {
        let documents = stored("auth.yaml", "identities: []");
        assert!(check(&documents, "auth.yaml", "identities: []").unwrap_err().contains("auth.yml"));
        assert!(check(&documents, "limit.yml", "").is_err());
        assert_eq!(check(&documents, "auth.yaml", "\n"), Ok(()));
    }

    #[test]
    fn an_unknown_document_is_a_problem_until_it_is_removed() {
        assert!(problems(&stored("auth.yaml", "a")).concat().starts_with("No node reads the document auth.yaml."));
        for (name, content) in [("auth.yaml", ""), (AUTH_DOCUMENT, "a"), (AWAITED_DOCUMENT, "a")] {
            assert!(problems(&stored(name, content)).is_empty(), "{name}");
        }
    }
}
