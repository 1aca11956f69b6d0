//! YAML parsing that matches Go's `yaml.v2`, so that a file yields the same values as in Prometheus.
//!
//! `pharos_yaml` does the parsing. This module adds the source line to its errors.

use pharos_yaml::{Problem, deserialize, first_document};
use serde::de::DeserializeOwned;

use super::error::ParseError;

/// Parses the first document of `text`, and returns `None` if it is empty. As in Prometheus, further documents are
/// ignored.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<Option<T>, ParseError> {
    parse_first(text).map(|(document, _)| document)
}

/// Like [`parse`], but also returns whether `text` has further documents.
pub(crate) fn parse_first<T: DeserializeOwned>(text: &str) -> Result<(Option<T>, bool), ParseError> {
    let in_text = |problem: Problem| ParseError::new(Some(problem.position), problem.message, text);
    let (root, has_more) = first_document(text).map_err(in_text)?;
    let document = root.map(|root| deserialize(&root.node)).transpose().map_err(in_text)?;
    Ok((document.flatten(), has_more))
}

#[cfg(test)]
mod tests;
