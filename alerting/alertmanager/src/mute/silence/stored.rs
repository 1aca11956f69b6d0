//! The stored form of a silence, a JSON string without the id. `docs/format/metadata.md` describes the format.

use std::collections::BTreeMap;

use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::regex::RegexError;
use serde::{Deserialize, Serialize};

use super::Silence;
use crate::matcher::deferred_matcher;

const VERSION: u32 = 1;

/// An error in decoding a stored silence.
#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("unsupported version {0}; this binary reads versions up to {VERSION}")]
    Version(u32),
    #[error("matcher {op:?}")]
    Op { op: String },
    #[error("pattern {pattern:?}")]
    Pattern { pattern: String, source: RegexError },
}

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    matchers: Vec<StoredMatcher>,
    starts_at_ms: i64,
    ends_at_ms: i64,
    updated_at_ms: i64,
    created_by: String,
    comment: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    annotations: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct StoredMatcher {
    name: String,
    op: String,
    value: String,
}

impl Silence {
    pub fn to_stored(&self) -> String {
        let matcher = |it: &Matcher| StoredMatcher {
            name: it.name.clone(),
            op: it.op.as_str().to_owned(),
            value: it.value.clone(),
        };
        let stored = Stored {
            version: VERSION,
            matchers: self.matchers.iter().map(matcher).collect(),
            starts_at_ms: self.starts_at,
            ends_at_ms: self.ends_at,
            updated_at_ms: self.updated_at,
            created_by: self.created_by.clone(),
            comment: self.comment.clone(),
            annotations: self.annotations.clone(),
        };
        serde_json::to_string(&stored).expect("strings and numbers have a JSON form")
    }

    pub fn from_stored(id: &str, text: &str) -> Result<Self, StoredError> {
        let stored: Stored = serde_json::from_str(text)?;
        if stored.version > VERSION {
            return Err(StoredError::Version(stored.version));
        }
        Ok(Self {
            id: id.to_owned(),
            matchers: stored.matchers.into_iter().map(StoredMatcher::read).collect::<Result<_, _>>()?,
            starts_at: stored.starts_at_ms,
            ends_at: stored.ends_at_ms,
            updated_at: stored.updated_at_ms,
            created_by: stored.created_by,
            comment: stored.comment,
            annotations: stored.annotations,
        })
    }
}

impl StoredMatcher {
    fn read(self) -> Result<Matcher, StoredError> {
        let Self { name, op, value } = self;
        let all = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
        let op = all.into_iter().find(|known| known.as_str() == op).ok_or(StoredError::Op { op })?;
        deferred_matcher(op, &name, &value).map_err(|source| StoredError::Pattern { pattern: value, source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &str = include_str!("../../../testdata/silence-1.json");

    #[test]
    fn a_kept_silence_is_read_and_written_as_it_is() {
        let silence = Silence::from_stored("a", FIXTURE).unwrap();
        assert_eq!((silence.matchers.len(), silence.ends_at), (2, 1_790_007_200_000));
        assert_eq!(silence.to_stored(), FIXTURE.trim_end());
    }

    #[test]
    fn an_invalid_stored_silence_is_rejected_with_the_reason() {
        for (from, to, reason) in [
            (r#""version":1"#, r#""version":2"#, "unsupported version 2; this binary reads versions up to 1"),
            (r#""op":"=""#, r#""op":"~""#, r#"matcher "~""#),
            ("db-.+", "db-(", r#"pattern "db-(""#),
            (r#""comment""#, r#""remark""#, "missing field `comment`"),
        ] {
            let error = Silence::from_stored("a", &FIXTURE.replace(from, to)).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
