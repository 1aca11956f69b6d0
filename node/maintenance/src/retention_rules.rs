//! The documents that set or suspend the retention on all nodes.

use pharos_cluster::meta::Documents;

/// The name of the document with the retention rules.
pub const RETENTION_DOCUMENT: &str = "retention.yml";
/// The document in which a restore lists, one per line, the documents that it could not bring back and that may set the
/// retention. Nothing is deleted until all of them exist.
pub const AWAITED_DOCUMENT: &str = "awaited-documents";

/// Returns the text of the current retention rules.
pub(crate) fn current_rules(documents: &Documents) -> &str {
    text(documents, RETENTION_DOCUMENT)
}

/// Returns the documents for which retention waits.
pub fn awaited_documents(documents: &Documents) -> Vec<&str> {
    text(documents, AWAITED_DOCUMENT).split_whitespace().filter(|name| documents.get(name).is_none()).collect()
}

fn text<'a>(documents: &'a Documents, name: &str) -> &'a str {
    documents.get(name).map_or("", |document| document.current().content.as_str())
}
