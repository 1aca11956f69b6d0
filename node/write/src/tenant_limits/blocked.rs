//! Mimir's `blocked_queries`, with which an operator stops a harmful query whose client they do not control.

use pharos_config::PromDuration;
use pharos_model::{MatchOp, Matcher};
use serde::Deserialize;

use super::checked_query::{CheckedQuery, spellings};

pub(super) const KEY: &str = "blocked_queries";

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "Entry")]
pub(super) struct BlockedQuery {
    entry: Entry,
    pattern: Matcher,
    spellings: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Entry {
    pattern: String,
    regex: bool,
    reason: String,
    time_range_longer_than: Option<PromDuration>,
    step_size_shorter_than: Option<PromDuration>,
    unaligned_range_queries: Option<bool>,
}

impl TryFrom<Entry> for BlockedQuery {
    type Error = String;

    fn try_from(entry: Entry) -> Result<Self, String> {
        let (op, text) = match entry.pattern.trim() {
            // An instant query meets no condition, so this entry has none and would block everything.
            "" if entry.conditions_hold(&CheckedQuery::default()) => {
                return Err(format!("an entry of {KEY} has no pattern"));
            }
            "" => (MatchOp::Regex, ".*"),
            text if entry.regex => (MatchOp::Regex, text),
            text => (MatchOp::Equal, text),
        };
        let pattern = Matcher::new(op, "query", text).map_err(|error| format!("{KEY}: {error}"))?;
        Ok(Self { pattern, spellings: spellings(text), entry })
    }
}

impl Entry {
    /// A duration of zero is no condition.
    fn conditions_hold(&self, query: &CheckedQuery<'_>) -> bool {
        let ms = |duration: Option<PromDuration>| duration.map(|it| it.0).filter(|ms| *ms > 0);
        ms(self.time_range_longer_than).is_none_or(|ms| query.length_ms > ms)
            && ms(self.step_size_shorter_than).is_none_or(|ms| query.step_ms.is_some_and(|step_ms| step_ms < ms))
            && (self.unaligned_range_queries != Some(true) || query.is_unaligned)
    }
}

impl BlockedQuery {
    /// Returns the explanation for the client if this entry blocks the query. Checks that only concern a time range
    /// have no text, and are never blocked.
    pub(super) fn refusal(&self, query: &CheckedQuery<'_>) -> Option<String> {
        let text = query.text.trim();
        if text.is_empty() || !self.entry.conditions_hold(query) {
            return None;
        }
        let is_same = without_spaces(text).eq(without_spaces(&self.pattern.value));
        let matches = |text: &str| self.pattern.matches(text) || self.spellings.iter().any(|own| own == text);
        let is_blocked = is_same || matches(text) || query.spellings.iter().any(|text| matches(text));
        let reason = if self.entry.reason.is_empty() { "no reason was given" } else { self.entry.reason.as_str() };
        is_blocked.then(|| format!("the operator has blocked this query: {reason}"))
    }
}

fn without_spaces(text: &str) -> impl Iterator<Item = char> {
    text.chars().filter(|it| !it.is_whitespace())
}

#[cfg(test)]
mod tests {
    use pharos_model::TenantId;

    use super::super::Limits;
    use super::*;

    fn refusal(entries: &str, query: &str) -> Option<String> {
        let limits = Limits::read(&format!("default: {{blocked_queries: [{entries}]}}"), None).unwrap();
        let blocked = limits.of(&TenantId::anonymous()).blocked_queries.unwrap();
        blocked.iter().find_map(|entry| {
            entry.refusal(&CheckedQuery { text: query, spellings: &spellings(query), ..CheckedQuery::default() })
        })
    }

    #[test]
    fn a_text_blocks_the_same_query_however_it_is_spaced() {
        let entry = "{pattern: 'sum(rate(x[1d]))', reason: too slow}";
        assert_eq!(refusal(entry, "sum(\n  rate(x[1d])\n)").unwrap(), "the operator has blocked this query: too slow");
        assert_eq!(refusal(entry, "sum(rate(x[1d])) > 1"), None);
    }

    #[test]
    fn a_regular_expression_must_match_the_whole_query() {
        assert!(refusal("{pattern: '.*big.*', regex: true}", "sum(\nbig_total\n)").is_some());
        assert_eq!(refusal("{pattern: big, regex: true}", "sum(big)"), None);
        assert_eq!(refusal("{pattern: '.*', regex: true}", ""), None);
    }

    #[test]
    fn an_entry_needs_a_valid_pattern() {
        for entry in ["{reason: none}", "{time_range_longer_than: 0s}", "{pattern: '(', regex: true}"] {
            assert!(Limits::read(&format!("default: {{blocked_queries: [{entry}]}}"), None).is_err(), "{entry}");
        }
    }
}
