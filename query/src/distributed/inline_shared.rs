//! Inlining of common subexpressions that are cheaper to evaluate once per consumer because their series are on
//! workers.
//!
//! A subexpression marked by [`Op::Share`] is evaluated once and shared on the coordinator, so its rows cross the
//! boundary once. If every consumer only aggregates the rows, running the partial stage of each aggregation on the
//! workers transfers far less data. For example, `sum(x) / count(x)` then reads `x` twice on the workers and transfers
//! the states of two aggregations. If any consumer needs the rows themselves, they must be transferred anyway, and all
//! consumers share them.

use hashbrown::HashSet;

use super::boundary::InputScope;
use crate::plan::{Op, Plan};

/// Removes the [`Op::Share`] node above each subexpression that all consumers aggregate on the workers.
pub(crate) fn inline_shared(plan: Plan) -> Plan {
    let mut candidates = HashSet::new();
    shared_ids(&plan, &mut candidates);
    // A subexpression that stays shared is evaluated on the coordinator, so nothing below it is aggregated on workers.
    // Ruling out the inlining of one subexpression can therefore rule out another, so repeat until nothing changes.
    while !candidates.is_empty() {
        let mut needed = HashSet::new();
        rows_needed(&plan, false, &candidates, &mut needed);
        if needed.is_empty() {
            return inline(plan, &candidates);
        }
        candidates.retain(|id| !needed.contains(id));
    }
    plan
}

fn shared_ids(plan: &Plan, found: &mut HashSet<u32>) {
    if let Op::Share(share) = plan.op {
        found.insert(share.id);
    }
    plan.inputs.iter().for_each(|input| shared_ids(input, found));
}

/// Adds to `needed` the shared subexpressions in `candidates` whose unaggregated rows some consumer needs. `is_reduced`
/// means that the plan node's rows flow through per-row operators only, into a partial aggregation.
fn rows_needed(plan: &Plan, is_reduced: bool, candidates: &HashSet<u32>, needed: &mut HashSet<u32>) {
    let first_is_reduced = match (InputScope::of(&plan.op), &plan.op) {
        (InputScope::Parts, _) => true,
        (InputScope::Each, _) => is_reduced,
        (_, Op::Share(share)) if candidates.contains(&share.id) => {
            let can_inline = is_reduced && is_on_workers(&plan.inputs[0], candidates);
            if !can_inline {
                needed.insert(share.id);
            }
            can_inline
        }
        _ => false,
    };
    for (at, input) in plan.inputs.iter().enumerate() {
        rows_needed(input, at == 0 && first_is_reduced, candidates, needed);
    }
}

/// Returns whether a plan node's rows are produced on workers once the shared subexpressions in `candidates` are
/// inlined.
fn is_on_workers(plan: &Plan, candidates: &HashSet<u32>) -> bool {
    match (InputScope::of(&plan.op), &plan.op) {
        (InputScope::Leaf, _) => true,
        (InputScope::Each, _) => is_on_workers(&plan.inputs[0], candidates),
        (_, Op::Share(share)) => candidates.contains(&share.id) && is_on_workers(&plan.inputs[0], candidates),
        _ => false,
    }
}

fn inline(mut plan: Plan, ids: &HashSet<u32>) -> Plan {
    if matches!(plan.op, Op::Share(share) if ids.contains(&share.id)) {
        return inline(plan.inputs.swap_remove(0), ids);
    }
    plan.inputs = plan.inputs.into_iter().map(|input| inline(input, ids)).collect();
    plan
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;
    use crate::lower::{Settings, lower};
    use crate::plan::{Query, passes};

    const SETTINGS: Settings = Settings { end_ms: 90_000, step_ms: Some(10_000), ..Settings::INSTANT };

    fn consumers(plan: &Plan) -> usize {
        usize::from(matches!(plan.op, Op::Share(_))) + plan.inputs.iter().map(consumers).sum::<usize>()
    }

    /// Checks the number of consumers of shared subexpressions before and after inlining.
    fn check(text: &str, before: usize, after: usize) {
        let parsed = parse_expr(text, &ParserOptions::ALL).unwrap();
        let Query::Rows(plan) = lower(&parsed, &SETTINGS).unwrap().query else { panic!("{text} has rows") };
        let plan = passes::rewrite(plan);
        assert_eq!(consumers(&plan), before, "{text}");
        let inlined = inline_shared(plan);
        assert_eq!(consumers(&inlined), after, "{text}");
        // The pass is idempotent.
        assert_eq!(inline_shared(inlined.clone()), inlined, "{text}");
    }

    #[test]
    fn a_subplan_that_all_consumers_reduce_is_inlined() {
        check("sum(x) / count(x)", 2, 0);
        check("sum by (a) (rate(x[5m])) / on (a) group_left () stddev by (a) (rate(x[5m]))", 2, 0);
        check("sum(abs(x)) / count(abs(x))", 2, 0);
        check("sum(abs(x)) / count(x * 2)", 2, 0);
        check("topk(3, x) or bottomk(3, x)", 2, 0);
        check("sum(x) unless absent(x)", 2, 0);
        check("topk(scalar(count(x)), x)", 2, 0);
        check("max(max_over_time(x[5m:1m])) - min(max_over_time(x[5m:1m]))", 2, 0);
    }

    #[test]
    fn rows_that_one_place_wants_are_brought_once_for_all() {
        check("sum(x) / x", 2, 2);
        check("x + x", 2, 2);
        check("sum(x) / quantile(0.5, x)", 2, 2);
        check("sum(x) / count(x) + on () group_right () x", 3, 3);
        // `x` stays shared on the coordinator, so the other consumers cannot compute `abs(x)` on the workers.
        check("sum(abs(x)) / count(abs(x)) + on () group_right () x", 5, 5);
        // An independent subexpression is still inlined.
        check("sum(x) / x + on () group_left () (sum(y) / count(y))", 4, 2);
    }

    #[test]
    fn subplans_that_do_not_run_on_workers_stay_shared() {
        check("max(sum by (a) (x)) / min(sum by (a) (x))", 2, 2);
        check("max(x + y) / min(x + y)", 2, 2);
        check("sum(x) + sum(x)", 2, 2);
    }
}
