//! Configuration documents: named, versioned strings that are updated by compare-and-swap. This module does not
//! interpret their content.
//!
//! Invariants: a document's versions are numbered from 1 without gaps and never change, and the newest is current.
//! Older versions are retained as far as [`DOCUMENT_VERSIONS_MAX`] and [`DOCUMENTS_BYTES_MAX`] allow. A document is
//! withdrawn by making it empty.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::topology::CHANGES_MAX;

/// Maximum number of documents.
pub const DOCUMENTS_MAX: usize = 64;
/// Maximum length of a document name, in bytes.
pub const DOCUMENT_NAME_BYTES_MAX: usize = 64;
/// Maximum size of one version in bytes, chosen so that its JSON encoding fits into a Raft entry.
pub const DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Maximum number of retained versions, including the current one.
pub const DOCUMENT_VERSIONS_MAX: usize = 10;
/// Maximum total size of all versions of all documents.
pub const DOCUMENTS_BYTES_MAX: usize = 8 << 20;
/// The document in which the nodes record the cluster's retention. Operators neither write it nor see it in lists.
pub const RETENTION_RECORD_DOCUMENT: &str = "retention-record";
/// What the names of the documents that are rule files begin with.
pub const RULE_DOCUMENT_PREFIX: &str = "rules/";

/// One version of a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocumentVersion {
    pub version: u64,
    /// The time of the request in milliseconds since the Unix epoch, by the clock of the node that received it.
    pub at_ms: i64,
    /// For a rollback, the version whose content was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back_to: Option<u64>,
    /// The identity that wrote it, if the node has verified one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    pub content: String,
}

/// A document's retained versions, oldest first. There is always at least one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document {
    versions: VecDeque<DocumentVersion>,
}

/// All documents by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Documents {
    by_name: BTreeMap<String, Document>,
}

/// The reason why no version was added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DocumentRejection {
    /// The document is at this version (0 if it does not exist).
    Conflict(u64),
    /// The document is at this version, and the version after the expected one is no longer retained. An earlier
    /// attempt of this change may have created it.
    HistoryLost(u64),
    Refused(String),
}

impl Document {
    pub fn current(&self) -> &DocumentVersion {
        self.versions.back().expect("a document has a version")
    }

    /// Returns the retained versions, oldest first.
    pub fn versions(&self) -> impl DoubleEndedIterator<Item = &DocumentVersion> {
        self.versions.iter()
    }

    pub fn version(&self, version: u64) -> Option<&DocumentVersion> {
        self.versions.iter().find(|kept| kept.version == version)
    }

    /// Returns the rejection for a caller that expected a different version.
    fn conflict(&self, expected: u64) -> DocumentRejection {
        let current = self.current().version;
        let oldest = self.versions.front().map_or(current, |oldest| oldest.version);
        if oldest > expected.saturating_add(1) {
            DocumentRejection::HistoryLost(current)
        } else {
            DocumentRejection::Conflict(current)
        }
    }

    fn bytes(&self) -> usize {
        self.versions.iter().map(|version| version.content.len()).sum()
    }
}

impl Documents {
    pub fn get(&self, name: &str) -> Option<&Document> {
        self.by_name.get(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Document)> {
        self.by_name.iter().map(|(name, document)| (name.as_str(), document))
    }

    /// Returns the documents that operators manage.
    pub fn listed(&self) -> impl Iterator<Item = (&str, &Document)> {
        self.iter().filter(|(name, _)| *name != RETENTION_RECORD_DOCUMENT)
    }

    /// Returns the total size of all retained versions, in bytes.
    pub fn bytes(&self) -> usize {
        self.by_name.values().map(Document::bytes).sum()
    }

    /// Makes `content` current if the document is at version `expected` (0 if it does not exist).
    pub(super) fn put(
        &mut self,
        name: &str,
        expected: u64,
        content: String,
        at_ms: i64,
        author: Option<String>,
    ) -> Result<DocumentVersion, DocumentRejection> {
        check_name(name)?;
        let document = self.by_name.get(name);

        // Detect a retry by a caller that missed the first result. If the document has been changed since, the
        // timestamp must match too.
        let written = document.and_then(|document| document.version(expected.saturating_add(1)));
        let newest = document.map_or(0, |document| document.current().version);
        let repeated = written.filter(|written| {
            let same = written.content == content && written.rolled_back_to.is_none();
            same && (written.version == newest || written.at_ms == at_ms)
        });

        match repeated {
            Some(written) => Ok(written.clone()),
            None => {
                self.add(name, expected, DocumentVersion { version: 0, at_ms, rolled_back_to: None, author, content })
            }
        }
    }

    /// Makes the content of version `to` current again, as a new version, if the document is at version `expected`.
    pub(super) fn roll_back(
        &mut self,
        name: &str,
        expected: u64,
        to: u64,
        at_ms: i64,
        author: Option<String>,
    ) -> Result<DocumentVersion, DocumentRejection> {
        let Some(document) = self.by_name.get(name) else { return Err(DocumentRejection::Conflict(0)) };
        let current = document.current();

        let written = document.version(expected.saturating_add(1));
        let repeated = written.filter(|written| {
            written.rolled_back_to == Some(to) && (written.version == current.version || written.at_ms == at_ms)
        });
        if let Some(written) = repeated {
            return Ok(written.clone());
        }

        if current.version != expected {
            return Err(document.conflict(expected));
        }
        let Some(old) = document.version(to) else {
            let kept = document.versions.front().map_or(0, |oldest| oldest.version);
            return Err(DocumentRejection::Refused(format!(
                "version {to} of document {name} is not kept, {kept} to {} are",
                current.version
            )));
        };

        let content = old.content.clone();
        self.add(name, expected, DocumentVersion { version: 0, at_ms, rolled_back_to: Some(to), author, content })
    }

    fn add(
        &mut self,
        name: &str,
        expected: u64,
        mut version: DocumentVersion,
    ) -> Result<DocumentVersion, DocumentRejection> {
        let current = self.by_name.get(name).map_or(0, |document| document.current().version);
        if current != expected {
            let conflict = |document: &Document| document.conflict(expected);
            return Err(self.by_name.get(name).map_or(DocumentRejection::Conflict(0), conflict));
        }

        if version.content.len() > DOCUMENT_BYTES_MAX {
            let bytes = version.content.len();
            return Err(DocumentRejection::Refused(format!(
                "document of {bytes} bytes, the limit is {DOCUMENT_BYTES_MAX}"
            )));
        }
        if current == 0 && self.by_name.len() >= DOCUMENTS_MAX {
            return Err(DocumentRejection::Refused(format!("there are {DOCUMENTS_MAX} documents, which is the limit")));
        }

        let own = self.by_name.get(name);
        let others = self.bytes() - own.map_or(0, Document::bytes);
        let needed = own.map_or(0, |document| document.current().content.len()) + version.content.len();
        if others + needed > DOCUMENTS_BYTES_MAX {
            return Err(DocumentRejection::Refused(format!(
                "all documents would take more than {DOCUMENTS_BYTES_MAX} bytes, old versions included: the others take {others}"
            )));
        }

        version.version = current + 1;
        let document = self.by_name.entry(name.to_owned()).or_insert_with(|| Document { versions: VecDeque::new() });
        document.versions.push_back(version.clone());

        // The previous version is never evicted, so that a rollback is always possible. The size check above has
        // reserved its space.
        while document.versions.len() > DOCUMENT_VERSIONS_MAX || others + document.bytes() > DOCUMENTS_BYTES_MAX {
            document.versions.pop_front();
        }
        Ok(version)
    }

    /// Validates documents that were read from a checkpoint. Returns the reason if no sequence of commands could have
    /// produced them.
    pub(super) fn invalid(&self) -> Option<String> {
        let broken = |document: &Document| {
            let follows =
                |(old, new): (&DocumentVersion, &DocumentVersion)| old.version.checked_add(1) == Some(new.version);
            let mut pairs = document.versions.iter().zip(document.versions.iter().skip(1));
            let current = document.versions.back().map_or(0, |current| current.version);
            current == 0 || current > CHANGES_MAX || !pairs.all(follows)
        };
        let broken = self.by_name.iter().find(|(_, document)| broken(document));
        broken.map(|(name, _)| format!("versions of document {name} do not follow each other"))
    }
}

fn check_name(name: &str) -> Result<(), DocumentRejection> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
    if name.is_empty() || name.len() > DOCUMENT_NAME_BYTES_MAX || !name.bytes().all(allowed) {
        return Err(DocumentRejection::Refused(format!(
            "document names have 1 to {DOCUMENT_NAME_BYTES_MAX} of the characters a-z A-Z 0-9 - _ . /"
        )));
    }
    Ok(())
}
