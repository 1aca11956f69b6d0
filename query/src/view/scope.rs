//! Translates between the series of a view and those of one source, which does not know the view's label.
//!
//! A source may store that label on some series, with its own name as the value. No grouping or matching that it is sent
//! depends on the label, so such series behave like the others.

use std::collections::BTreeSet;

use pharos_model::duration::format_ms;
use pharos_model::labels::{METRIC_NAME, quote};
use pharos_model::selector::selector_text;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};
use pharos_promql::Expr;
use pharos_promql::ast::{BinaryOp, ExprKind, VectorSelector};

use super::SourceError;
use super::split::not_equal;

/// A metric that does not exist. It takes the place of a selector that excludes the source.
const NO_METRIC: &str = "__none__";
/// Maximum number of selectors in one probe, which bounds the depth of its expression.
const PROBE_SELECTORS_MAX: usize = 64;

/// What a caller may read of one source.
#[derive(Clone, Copy, Debug)]
pub struct SourceScope<'a> {
    pub label: &'a str,
    pub source: &'a str,
    /// The matchers of the caller's grant.
    pub enforced: &'a [Matcher],
}

impl SourceScope<'_> {
    /// Returns the matchers to send for a selector, or `None` if it excludes the source.
    pub fn matchers(&self, requested: &[Matcher]) -> Option<Vec<Matcher>> {
        let all = requested.iter().chain(self.enforced).cloned();
        let (own, mut sent): (Vec<Matcher>, Vec<Matcher>) = all.partition(|matcher| matcher.name == self.label);
        if sent.iter().all(Matcher::matches_empty) {
            sent.push(not_equal(METRIC_NAME, ""));
        }
        own.iter().all(|matcher| matcher.matches(self.source)).then_some(sent)
    }

    /// Returns the labels that the caller sees. Fails if the source has its own value for the view's label.
    pub fn labels(&self, stored: &LabelSet) -> Result<LabelSet, SourceError> {
        if stored.get(self.label).is_some_and(|value| value != self.source) {
            return Err(self.conflict(stored));
        }
        Ok(stored.with(self.label, self.source))
    }

    pub(crate) fn conflict(&self, stored: &LabelSet) -> SourceError {
        let label = self.label;
        let value = quote(stored.get_or_empty(self.label));
        SourceError::Refused(format!(
            "it stores series with {label}={value}: rename that label there, or give the view another label"
        ))
    }

    /// Returns the query for a leaf, or `None` if its result is certainly empty.
    pub(super) fn text(&self, leaf: &Expr) -> Option<String> {
        if !self.may_match(leaf) {
            return None;
        }
        let mut sent = leaf.clone();
        sent.walk_mut(&mut |node| match &mut node.kind {
            ExprKind::Vector(selector) => self.restrict(selector),
            ExprKind::Matrix(matrix) => self.restrict(&mut matrix.selector),
            ExprKind::Aggregate(aggregate) => self.disregard_label(&mut aggregate.grouping, aggregate.without),
            ExprKind::Binary(binary) => {
                if let Some(matching) = &mut binary.matching {
                    self.disregard_label(&mut matching.labels, !matching.on);
                }
            }
            _ => {}
        });
        Some(sent.to_string())
    }

    /// Returns instant queries, and their time, that find the series of `reads` with another value for the view's label.
    /// The responses to the leaves may not show those, because an aggregation drops the label.
    pub(super) fn probes(&self, reads: &[(Vec<Matcher>, TimeRange)]) -> (Vec<String>, TimestampMs) {
        let at_ms = reads.iter().map(|(_, range)| range.end_ms).max().unwrap_or_default();
        let mut distinct = BTreeSet::new();
        for (requested, range) in reads {
            let Some(mut matchers) = self.matchers(requested) else { continue };
            matchers.extend([not_equal(self.label, ""), not_equal(self.label, self.source)]);
            // Add 1 ms, because the window of a range selector is left-open.
            let window = format_ms(range.end_ms.saturating_sub(range.start_ms).saturating_add(1).max(1));
            let offset = match at_ms.saturating_sub(range.end_ms) {
                0 => String::new(),
                offset_ms => format!(" offset {}", format_ms(offset_ms)),
            };
            let label = self.label;
            let selector = selector_text(&matchers);
            distinct.insert(format!("group by ({label}) (last_over_time({selector}[{window}]{offset}))"));
        }
        let terms: Vec<String> = distinct.into_iter().collect();
        (terms.chunks(PROBE_SELECTORS_MAX).map(|terms| terms.join(" or ")).collect(), at_ms)
    }

    fn may_match(&self, expr: &Expr) -> bool {
        if let Some(selector) = expr.selector() {
            return self.matchers(&selector.matchers).is_some();
        }
        match &expr.kind {
            ExprKind::Binary(binary) if binary.matching.is_some() && binary.op != BinaryOp::Or => {
                self.may_match(&binary.lhs) && (binary.op == BinaryOp::Unless || self.may_match(&binary.rhs))
            }
            _ => expr.children().into_iter().any(|child| self.may_match(child)),
        }
    }

    fn restrict(&self, selector: &mut VectorSelector) {
        let Some(matchers) = self.matchers(&selector.matchers) else {
            selector.name = Some(NO_METRIC.to_owned());
            selector.matchers = vec![Matcher::equal(METRIC_NAME, NO_METRIC)];
            return;
        };
        // A name before the braces allows no matcher on the name within them.
        if matchers.iter().filter(|matcher| matcher.name == METRIC_NAME).count() > 1 {
            selector.name = None;
        }
        selector.matchers = matchers;
    }

    /// `is_exclusion` says whether the list belongs to `without` or `ignoring`.
    fn disregard_label(&self, labels: &mut Vec<String>, is_exclusion: bool) {
        labels.retain(|name| name != self.label);
        if is_exclusion {
            labels.push(self.label.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;

    const EU: SourceScope<'static> = SourceScope { label: "region", source: "eu", enforced: &[] };

    fn text(scope: SourceScope<'_>, leaf: &str) -> Option<String> {
        scope.text(&parse_expr(leaf, &ParserOptions::ALL).unwrap())
    }

    #[test]
    fn a_source_is_sent_nothing_that_depends_on_the_label() {
        for (leaf, sent) in [
            (r#"x{region="eu",job="a"}"#, Some(r#"x{job="a"}"#)),
            (r#"{region="eu"}"#, Some(r#"{__name__!=""}"#)),
            (r#"rate(x{region!="eu"}[5m]) * 2"#, None),
            (r#"a / b{region="us"}"#, None),
            (r#"a unless b{region="us"}"#, Some("a unless ignoring (region) __none__")),
            (r#"a{region="us"} or on (region) b"#, Some("__none__ or on () b")),
            ("sum by (region, job) (x)", Some("sum by (job) (x)")),
            ("sum without (job) (x)", Some("sum without (job, region) (x)")),
        ] {
            assert_eq!(text(EU, leaf).as_deref(), sent, "{leaf}");
        }
    }

    #[test]
    fn enforced_matchers_are_added_to_every_selector() {
        let enforced = [Matcher::equal("team", "a"), not_equal(METRIC_NAME, "secret")];
        let sent = text(SourceScope { enforced: &enforced, ..EU }, "sum(x)");
        assert_eq!(sent.as_deref(), Some(r#"sum({__name__!="secret",__name__="x",team="a"})"#));
        assert_eq!(text(SourceScope { enforced: &[Matcher::equal("region", "us")], ..EU }, "x"), None);
    }

    #[test]
    fn a_probe_covers_the_time_range_of_each_selector() {
        let read = |name: &str, end_ms| (vec![Matcher::equal(METRIC_NAME, name)], TimeRange::new(end_ms - 999, end_ms));
        let term = |name: &str, offset: &str| {
            format!(r#"group by (region) (last_over_time({{__name__="{name}",region!="",region!="eu"}}[1s]{offset}))"#)
        };
        let expected = format!("{} or {}", term("a", " offset 1m"), term("b", ""));
        assert_eq!(EU.probes(&[read("a", 10_000), read("b", 70_000), read("b", 70_000)]), (vec![expected], 70_000));
    }
}
