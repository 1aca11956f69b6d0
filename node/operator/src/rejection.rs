//! Why an object, or one of its jobs or receivers, cannot be used.

use std::fmt::Display;

use crate::sources::Reference;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("{0}")]
    Invalid(String),
    #[error("{0} does not exist or is not readable")]
    Missing(Reference),
    #[error("{0} has no key {1:?}")]
    NoKey(Reference, String),
}

/// Maximum length of a reason, which may quote a long value and has to fit into an Event.
const REASON_BYTES_MAX: usize = 900;

impl Rejection {
    /// Rejects the field at `path`.
    pub(crate) fn at(path: &str, reason: impl Display) -> Self {
        let mut text = format!("{path}: {reason}");
        text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
        Self::Invalid(text)
    }

    /// Like [`Self::at`] for the error of a parser, without its positions in a text that the user never sees.
    pub(crate) fn of_parser(path: &str, error: &str) -> Self {
        let is_position = |part: &&str| {
            let digits = part.trim().trim_start_matches("line ");
            digits.chars().all(|c| c.is_ascii_digit() || c == ':') || ["yaml", "unmarshal errors:"].contains(part)
        };
        let parts = error.lines().flat_map(|line| line.split(": ")).filter(|part| !is_position(part));
        Self::at(path, parts.collect::<Vec<_>>().join(": "))
    }

    /// The parser's error is withheld, because it may quote the value.
    pub(crate) fn unusable_secret() -> Self {
        Self::Invalid("a value from a Secret or ConfigMap is empty or not valid for its field".to_owned())
    }
}
