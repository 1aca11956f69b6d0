//! Rewrites a plan so that its joins run on the workers that read their "many" sides.
//!
//! A broadcast join may return rows that collide, and several rows with the same labels. Operators that treat each step
//! separately can still reduce them on the worker. All others get them from an [`Op::CheckMatches`] on the coordinator.

use bytes::Bytes;
use pharos_promql::ast::Cardinality;

use super::boundary::InputScope;
use crate::plan::names::METADATA_LABELS;
use crate::plan::{Op, Param, Plan};

/// A `k` up to this size is valid, so its aggregation cannot fail before the join below it has been checked.
const VALID_K_MAX: f64 = 1e18;

/// The broadcast joins whose rows a plan returns, and that have not been checked.
type Unchecked = Vec<(usize, Cardinality)>;

/// Returns the plan with every join that can run on workers as an [`Op::BroadcastMatch`].
pub(crate) fn broadcast_joins(plan: Plan) -> Plan {
    let (plan, unchecked) = rewrite(plan, &mut 0);
    checked(plan, unchecked)
}

/// Returns whether [`broadcast_joins`] would find a join.
pub(crate) fn can_broadcast(plan: &Plan) -> bool {
    let mut joins = 0;
    rewrite(plan.clone(), &mut joins);
    joins > 0
}

/// `joins` counts the joins that have been rewritten, which numbers them.
fn rewrite(mut plan: Plan, joins: &mut usize) -> (Plan, Unchecked) {
    // Shared rows would pass through the coordinator.
    if matches!(plan.op, Op::Share(_)) {
        return rewrite(plan.inputs.swap_remove(0), joins);
    }

    let many = many_side(&plan);
    let unchecked_input = many.or(treats_steps_separately(&plan.op).then_some(0));
    let mut unchecked = Unchecked::new();
    for (at, input) in std::mem::take(&mut plan.inputs).into_iter().enumerate() {
        let (input, below) = rewrite(input, joins);
        if Some(at) == unchecked_input {
            unchecked = below;
            plan.inputs.push(input);
        } else {
            plan.inputs.push(checked(input, below));
        }
    }

    match (plan.op.clone(), many) {
        (Op::Match { op, matching, return_bool, names }, Some(many)) if is_on_workers(&plan.inputs[many]) => {
            unchecked.push((*joins, matching.card));
            plan.op = Op::BroadcastMatch { op, matching, return_bool, names, id: *joins, one: Bytes::new() };
            plan.inputs.swap(0, many);
            *joins += 1;
            (plan, unchecked)
        }
        (Op::Map { .. }, _) => (plan, unchecked),
        _ => (checked(plan, unchecked), Unchecked::new()),
    }
}

fn checked(plan: Plan, unchecked: Unchecked) -> Plan {
    if unchecked.is_empty() {
        return plan;
    }
    let span = plan.span;
    Plan::vector(Op::CheckMatches(unchecked), vec![plan], span)
}

/// Returns the input of a join whose rows can be joined in parts, if it has one.
fn many_side(plan: &Plan) -> Option<usize> {
    let Op::Match { matching, .. } = &plan.op else { return None };
    let many = usize::from(matching.card == Cardinality::OneToMany);

    // A fill value applies where a whole side has no row.
    let has_fill = matching.fill_left.is_some() || matching.fill_right.is_some();
    // The labels of a result may lack these, and would then not identify its match group.
    let is_on_metadata = METADATA_LABELS.iter().any(|name| matching.on.keeps(name));
    (!has_fill && !is_on_metadata && !plan.is_ordered()).then_some(many)
}

fn treats_steps_separately(op: &Op) -> bool {
    match op {
        Op::Map { .. } | Op::Aggregate { .. } => true,
        Op::AggregateK { k: Param::Constant(k), .. } => {
            InputScope::of(op) == InputScope::Parts && k.0.abs() <= VALID_K_MAX
        }
        _ => false,
    }
}

fn is_on_workers(plan: &Plan) -> bool {
    match InputScope::of(&plan.op) {
        InputScope::Leaf => true,
        InputScope::Each => is_on_workers(&plan.inputs[0]),
        InputScope::EachHere | InputScope::Parts | InputScope::All => false,
    }
}
