//! Detection of step-invariant subplans, such as `sum(x @ 10)`, so that they are evaluated only once.

use crate::functions::RangeFunction;
use crate::plan::{MapFunction, Op, Plan, Read};

/// Adds an [`Op::Repeat`] above each maximal subtree that does not depend on the evaluation time.
pub(super) fn mark(plan: Plan) -> Plan {
    if is_invariant(&plan) {
        return repeat(plan);
    }
    descend(plan)
}

fn descend(mut plan: Plan) -> Plan {
    plan.inputs = plan.inputs.into_iter().map(mark).collect();
    plan
}

fn repeat(plan: Plan) -> Plan {
    // Evaluating a constant is cheaper than repeating it.
    if matches!(plan.op, Op::Constant(_) | Op::Empty) {
        return plan;
    }
    let shape = plan.shape;
    let span = plan.span;
    // The repeated subtree is evaluated at one step, but a subquery within it has several steps, so it may have its own
    // invariant subtrees.
    let inner = descend_into_subqueries(plan);
    Plan { op: Op::Repeat, inputs: vec![inner], shape, span }
}

fn descend_into_subqueries(mut plan: Plan) -> Plan {
    let below = match plan.op {
        Op::RangeOverSubquery { .. } => mark,
        _ => descend_into_subqueries,
    };
    let mut inputs = plan.inputs.into_iter();
    plan.inputs = inputs.next().map(below).into_iter().chain(inputs.map(descend_into_subqueries)).collect();
    plan
}

/// Returns whether a subtree gives the same result at every step of its grid.
fn is_invariant(plan: &Plan) -> bool {
    match &plan.op {
        Op::Time | Op::Sources { .. } => false,
        Op::Map { function: MapFunction::EvaluationTime, .. } => false,
        Op::Scan(scan) => {
            let at_time =
                matches!(&scan.read, Read::Range { call, .. } if call.function == RangeFunction::PredictLinear);
            scan.selector.shift.is_pinned() && !at_time && plan.inputs.iter().all(is_invariant)
        }
        // The evaluation times of the inner plan depend only on the subquery's window.
        Op::RangeOverSubquery { window, call, .. } => {
            window.shift.is_pinned()
                && call.function != RangeFunction::PredictLinear
                && plan.inputs[1..].iter().all(is_invariant)
        }
        _ => plan.inputs.iter().all(is_invariant),
    }
}
