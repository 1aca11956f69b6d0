//! Mimir's `blocked_queries`, with which an operator stops a harmful query whose client they do not control.

use pharos_model::{MatchOp, Matcher};
use serde::Deserialize;

pub(super) const KEY: &str = "blocked_queries";

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "Entry")]
pub(super) struct BlockedQuery {
    pattern: Matcher,
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Entry {
    pattern: String,
    regex: bool,
    reason: String,
}

impl TryFrom<Entry> for BlockedQuery {
    type Error = String;

    fn try_from(Entry { pattern, regex, reason }: Entry) -> Result<Self, String> {
        if pattern.trim().is_empty() {
            return Err(format!("an entry of {KEY} has no pattern"));
        }
        let op = if regex { MatchOp::Regex } else { MatchOp::Equal };
        let pattern = Matcher::new(op, "query", pattern.trim()).map_err(|error| format!("{KEY}: {error}"))?;
        Ok(Self { pattern, reason })
    }
}

impl BlockedQuery {
    /// Returns the explanation for the client if this entry blocks the query. Checks that only concern a time range
    /// have no text, and are never blocked.
    pub(super) fn refusal(&self, text: &str) -> Option<String> {
        let text = text.trim();
        let is_same = without_spaces(text).eq(without_spaces(&self.pattern.value));
        let reason = if self.reason.is_empty() { "no reason was given" } else { self.reason.as_str() };
        let is_blocked = !text.is_empty() && (is_same || self.pattern.matches(text));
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

    fn refusal(entries: &str, query: &str) -> Option<String> {
        let limits = Limits::read(&format!("default: {{blocked_queries: [{entries}]}}"), None).unwrap();
        let blocked = limits.of(&TenantId::anonymous()).blocked_queries.unwrap();
        blocked.iter().find_map(|entry| entry.refusal(query))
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
        for entry in ["{reason: none}", "{pattern: '(', regex: true}"] {
            assert!(Limits::read(&format!("default: {{blocked_queries: [{entry}]}}"), None).is_err(), "{entry}");
        }
    }
}
