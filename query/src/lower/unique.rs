//! Analysis of whether the rows of a plan remain distinct when their metric names are dropped.
//!
//! Dropping names immediately can leave two rows with the same labels. Detecting that error requires gathering all rows
//! in one place. Most plans cannot produce duplicates, so they can keep their partitions separate.

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, Matcher};

use super::Lowering;
use crate::plan::{NameRule, Op, Plan, Selector, SetOp};

impl Lowering<'_> {
    /// Returns whether all series of a selector have the same metric name, and no other labels that are dropped with
    /// the name.
    pub(super) fn selects_one_name(&self, selector: &Selector) -> bool {
        let names_one = |m: &Matcher| m.name == METRIC_NAME && m.op == MatchOp::Equal && !m.value.is_empty();
        selector.matchers.iter().any(names_one) && !self.settings.type_and_unit_labels
    }

    /// Returns whether the rows of a plan are distinct without their metric names. All of the plan's [`Op::Merge`]
    /// nodes must already be in place.
    pub(super) fn is_unique_without_names(&self, plan: &Plan) -> bool {
        let input = |i: usize| self.is_unique_without_names(&plan.inputs[i]);
        match &plan.op {
            Op::Scan(scan) => scan.names == NameRule::Drop || self.selects_one_name(&scan.selector),
            Op::Map { names, .. } | Op::RangeOverSubquery { names, .. } | Op::Histogram { names, .. } => {
                *names == NameRule::Drop || input(0)
            }
            Op::Merge { .. } => !matches!(plan.inputs[0].op, Op::Relabel(_)) && input(0),
            Op::Aggregate { grouping, .. } | Op::Quantile { grouping, .. } | Op::CountValues { grouping, .. } => {
                !grouping.keeps(METRIC_NAME)
            }
            Op::AggregateK { .. } | Op::Sort(_) | Op::Repeat | Op::Share(_) | Op::CheckMatches(_) => input(0),
            Op::Set { op, .. } => *op != SetOp::Or && input(0),
            Op::Match { names, .. } | Op::BroadcastMatch { names, .. } => *names == NameRule::Drop,
            Op::Raw { .. } | Op::Relabel(_) | Op::Info(_) | Op::Sources { .. } => false,
            Op::Constant(_)
            | Op::Time
            | Op::Values(_)
            | Op::Empty
            | Op::ScalarBinary(_)
            | Op::ScalarOf
            | Op::VectorOf
            | Op::Absent { .. } => true,
        }
    }
}
