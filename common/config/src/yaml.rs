//! YAML as Prometheus reads it, which is as Go's `yaml.v2` does: a file gives the same values here and there.
//!
//! The syntax and the meaning of scalars are `pharos_yaml`'s; [`decode`]'s is the rest: a key without a value is the zero value of its
//! type, `<<` merges in the order of the file, a key twice is an error.

mod decode;

use pharos_yaml::{Problem, first_document};
use serde::de::DeserializeOwned;

use super::error::ParseError;
pub use decode::decode;

/// Reads the first document of a text; `None` when it is empty. What follows it is not looked at, as in Prometheus.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<Option<T>, ParseError> {
    parse_first(text).map(|(document, _)| document)
}

/// As [`parse`], and says whether the text has more documents than that.
pub(crate) fn parse_first<T: DeserializeOwned>(text: &str) -> Result<(Option<T>, bool), ParseError> {
    let in_text = |problem: Problem| ParseError::new(Some(problem.position), problem.message, text);
    let (root, has_more) = first_document(text).map_err(in_text)?;
    let document = root.map(|root| decode(&root.node)).transpose().map_err(in_text)?;
    Ok((document.flatten(), has_more))
}

#[cfg(test)]
mod tests;
