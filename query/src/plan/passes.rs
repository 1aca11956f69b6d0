//! Rewrites of a plan that do not change its answer, each in a file of its own, in the order they run.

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

/// As [`rewrite`], and series are selected as it is written.
pub fn rewrite_keeping_matchers(plan: Plan) -> Plan {
    share(constant_folding::fold(plan))
}

fn share(plan: Plan) -> Plan {
    common_subplans::merge_common_subplans(&step_invariant::mark(plan))
}
