//! Plan rewrites that preserve the result. Each pass has its own module, listed in the order in which they run.

mod constant_folding;
mod push_down_matchers;
mod step_invariant;

mod common_subplans;

pub use constant_folding::apply as apply_scalar;

use super::Plan;

/// Runs all passes.
pub fn rewrite(plan: Plan) -> Plan {
    share(push_down_matchers::push_down(constant_folding::fold(plan)))
}

/// Runs the passes of [`rewrite`] except matcher pushdown, so that selectors keep the matchers as written.
pub fn rewrite_keeping_matchers(plan: Plan) -> Plan {
    share(constant_folding::fold(plan))
}

fn share(plan: Plan) -> Plan {
    let plan = step_invariant::mark(plan);
    if has_branches(&plan) { common_subplans::merge_common_subplans(&plan) } else { plan }
}

/// Returns whether any node has several inputs. Otherwise nothing can occur twice.
fn has_branches(plan: &Plan) -> bool {
    plan.inputs.len() > 1 || plan.inputs.iter().any(has_branches)
}
