//! Matcher pushdown, which makes one side of a binary operator read only the series that the other side can match.
//!
//! For example, `a{x="1"} and on (x) b` needs no series of `b` with another `x`. Matching rows have equal values for
//! the labels that they are matched on, so a matcher on such a label applies to both sides.
//!
//! The result and the annotations must not change, which restricts the pushdown in three ways:
//! - The skipped series must not be able to fail the query. Prometheus rejects two rows of one match group on the "one"
//!   side even if the other side has no row in that group, unless the other side is empty. The "one" side must
//!   therefore be known to have at most one row per group. Otherwise neither side is changed.
//! - The receiving side must not be able to produce annotations, whatever its samples. For example, `rate` may warn
//!   about native histograms, and such a warning is shown even for a series that matches nothing.
//! - The operator must not have a fill value, because fill values apply to rows that match nothing.
//!
//! The statistics show that fewer samples are read.

mod properties;

use pharos_model::Matcher;
use pharos_promql::ast::Cardinality;

use self::properties::{holds, is_unique_on, takes};
use crate::plan::names::is_metadata_label;
use crate::plan::{Grouping, Matching, Op, Plan, SetOp};

/// Pushes matchers down, processing the plan bottom-up.
pub(super) fn push_down(mut plan: Plan) -> Plan {
    plan.inputs = plan.inputs.into_iter().map(push_down).collect();

    match &plan.op {
        Op::Match { matching, .. } if can_skip_unmatched(matching, &plan.inputs) => {
            let on = matching.on.clone();
            copy_matchers(&mut plan.inputs, &on, [true, true]);
        }
        Op::Set { op, grouping } => {
            let on = grouping.clone();
            let to = match op {
                SetOp::And => [true, true],
                SetOp::Unless => [false, true],
                SetOp::Or => [false, false],
            };
            copy_matchers(&mut plan.inputs, &on, to);
        }
        _ => {}
    }

    plan
}

/// Returns whether rows can be skipped if their match group exists on only one side.
fn can_skip_unmatched(matching: &Matching, inputs: &[Plan]) -> bool {
    let one = if matching.card == Cardinality::OneToMany { &inputs[0] } else { &inputs[1] };
    matching.fill_left.is_none() && matching.fill_right.is_none() && is_unique_on(one, &matching.on)
}

/// Restricts each side that is enabled in `to` with the matchers that hold for the other side.
fn copy_matchers(inputs: &mut [Plan], on: &Grouping, to: [bool; 2]) {
    let of_side = [holds(&inputs[0]), holds(&inputs[1])];
    for (side, input) in inputs.iter_mut().enumerate().filter(|(side, _)| to[*side]) {
        let others = of_side[1 - side].iter().filter(|matcher| on.keeps(&matcher.name));
        // Skip metadata labels, because any operator in between may drop them with the metric name.
        for matcher in others.filter(|matcher| !is_metadata_label(&matcher.name)) {
            if takes(input, &matcher.name) {
                restrict(input, matcher);
            }
        }
    }
}

/// Adds a matcher to the scan of a plan for which [`takes`] is true for the matcher's label.
fn restrict(plan: &mut Plan, matcher: &Matcher) {
    match &mut plan.op {
        Op::Scan(scan) => {
            if !scan.selector.matchers.contains(matcher) {
                scan.selector.matchers.push(matcher.clone());
            }
        }
        // The right side of a set operator only filters the left side's rows, so it can stay unchanged.
        _ => restrict(&mut plan.inputs[0], matcher),
    }
}

#[cfg(test)]
mod tests;
