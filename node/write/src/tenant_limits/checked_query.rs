//! What the limits of a tenant know about a query.

use pharos_model::labels::{METRIC_NAME, is_legacy_metric_name};
use pharos_model::{MatchOp, TimestampMs};
use pharos_promql::{Expr, ExprKind, ParserOptions, parse_expr};

#[derive(Clone, Copy, Debug, Default)]
pub struct CheckedQuery<'a> {
    /// It is empty in a check that concerns only a time range.
    pub text: &'a str,
    /// The result of [`spellings`]. Only a tenant with blocked queries needs it.
    pub spellings: &'a [String],
    /// The time from the first to the last step.
    pub length_ms: i64,
    /// It is `None` unless this is a range query.
    pub step_ms: Option<i64>,
    /// Whether the start or the end is not a multiple of the step.
    pub is_unaligned: bool,
}

impl<'a> CheckedQuery<'a> {
    pub fn from_length(text: &'a str, length_ms: i64) -> Self {
        Self { text, length_ms, ..Self::default() }
    }

    /// A step of zero means an instant query.
    pub fn from_steps(text: &'a str, start_ms: TimestampMs, end_ms: TimestampMs, step_ms: i64) -> Self {
        let step_ms = (step_ms > 0).then_some(step_ms);
        let is_unaligned = step_ms.is_some_and(|step_ms| start_ms % step_ms != 0 || end_ms % step_ms != 0);
        Self { step_ms, is_unaligned, ..Self::from_length(text, end_ms.saturating_sub(start_ms)) }
    }
}

/// Returns an expression as Prometheus prints it, which is what Mimir compares, and in a normal form. Returns nothing
/// for a text that is not PromQL. It compiles the regular expressions of the text, which can be slow.
pub fn spellings(text: &str) -> Vec<String> {
    let Ok(mut tree) = parse_expr(text, &ParserOptions::ALL) else { return Vec::new() };
    let printed = tree.to_string();
    remove_parens(&mut tree);
    tree.walk_mut(&mut normalize);
    vec![printed, tree.to_string()]
}

/// Removes the differences that the printer keeps: needless parentheses, the order of labels, and the place of the name.
fn normalize(node: &mut Expr) {
    let has_arguments = matches!(node.kind, ExprKind::Call(_) | ExprKind::Aggregate(_) | ExprKind::Paren(_));
    for child in node.children_mut() {
        let inner = &child.without_parens().kind;
        if has_arguments || matches!(inner, ExprKind::Vector(_) | ExprKind::Call(_) | ExprKind::Aggregate(_)) {
            remove_parens(child);
        }
    }

    if let Some(selector) = node.selector_mut() {
        let name = selector.matchers.iter().find(|it| it.name == METRIC_NAME && it.op == MatchOp::Equal);
        selector.name = name.map(|it| it.value.clone()).filter(|name| is_legacy_metric_name(name));
    }

    match &mut node.kind {
        ExprKind::Aggregate(aggregate) => aggregate.grouping.sort_unstable(),
        ExprKind::Binary(binary) => {
            if let Some(matching) = &mut binary.matching {
                matching.labels.sort_unstable();
                matching.include.sort_unstable();
            }
        }
        _ => {}
    }
}

fn remove_parens(node: &mut Expr) {
    if matches!(node.kind, ExprKind::Paren(_)) {
        *node = node.without_parens().clone();
    }
}
