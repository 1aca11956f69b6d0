//! YAML as Prometheus reads it, which is as Go's `yaml.v2` does: a file gives the same values here and there.
//!
//! `pharos_yaml` does the work. This module adds the source line to its errors.

use pharos_yaml::{Problem, deserialize, first_document};
use serde::de::DeserializeOwned;

use super::error::ParseError;

/// Reads the first document of a text; `None` when it is empty. What follows it is not looked at, as in Prometheus.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<Option<T>, ParseError> {
    parse_first(text).map(|(document, _)| document)
}

/// As [`parse`], and says whether the text has more documents than that.
pub(crate) fn parse_first<T: DeserializeOwned>(text: &str) -> Result<(Option<T>, bool), ParseError> {
    let in_text = |problem: Problem| ParseError::new(Some(problem.position), problem.message, text);
    let (root, has_more) = first_document(text).map_err(in_text)?;
    let document = root.map(|root| deserialize(&root.node)).transpose().map_err(in_text)?;
    Ok((document.flatten(), has_more))
}

#[cfg(test)]
mod tests;
