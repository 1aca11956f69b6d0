//! Patterns of tenant IDs, such as `team-*`. That text is also a valid ID, so documents give patterns a key of their own.

use std::fmt;

use crate::tenant::{ANONYMOUS, TenantId};

const WILDCARD: char = '*';

/// The error for a string that is not a valid pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("tenant pattern `{0:.150}` must be a tenant id with exactly one `*`, which stands for any text")]
pub struct TenantPatternError(String);

/// Matches the IDs with a given start and end. It never matches `anonymous`, which owns the node's own configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TenantPattern {
    prefix: String,
    suffix: String,
}

impl TenantPattern {
    pub fn new(text: &str) -> Result<Self, TenantPatternError> {
        let is_valid = |(prefix, suffix): &(&str, &str)| {
            !suffix.contains(WILDCARD) && TenantId::new(&format!("{prefix}x{suffix}")).is_ok()
        };
        let parts = text.split_once(WILDCARD).filter(is_valid);
        let (prefix, suffix) = parts.ok_or_else(|| TenantPatternError(text.to_owned()))?;
        Ok(Self { prefix: prefix.to_owned(), suffix: suffix.to_owned() })
    }

    pub fn matches(&self, id: &str) -> bool {
        id != ANONYMOUS && id.strip_prefix(&self.prefix).is_some_and(|rest| rest.ends_with(&self.suffix))
    }

    /// Returns whether some ID matches both patterns.
    pub fn overlaps(&self, other: &Self) -> bool {
        (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
            && (self.suffix.ends_with(&other.suffix) || other.suffix.ends_with(&self.suffix))
    }

    /// Returns the number of characters other than `*`.
    pub fn literal_len(&self) -> usize {
        self.prefix.len() + self.suffix.len()
    }
}

impl fmt::Display for TenantPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{WILDCARD}{}", self.prefix, self.suffix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> TenantPattern {
        TenantPattern::new(text).unwrap()
    }

    #[test]
    fn a_tenant_pattern_is_anchored_and_never_matches_anonymous() {
        for (text, id, expected) in [
            ("team-*", "team-a", true),
            ("team-*", "my-team-a", false),
            ("team-*", "Team-a", false),
            ("team.*", "team-a", false),
            ("*-prod", "a-prod-2", false),
            ("ab*ba", "aba", false),
            ("ab*ba", "abba", true),
            ("*", "a", true),
            ("*", "anonymous", false),
        ] {
            assert_eq!(pattern(text).matches(id), expected, "{text} {id}");
        }
    }

    #[test]
    fn a_tenant_pattern_has_one_wildcard_and_the_characters_of_an_id() {
        for text in ["", "team", "*a*", "a/*", "a|*"] {
            assert!(TenantPattern::new(text).is_err(), "{text}");
        }
    }

    #[test]
    fn tenant_patterns_overlap_if_their_starts_and_ends_agree() {
        let overlaps = |other| pattern("team-*-eu").overlaps(&pattern(other));
        assert_eq!(["*", "team-a*", "*u", "ops-*", "*-us"].map(overlaps), [true, true, true, false, false]);
    }
}
