//! Estimates of an operator's output size, derived from the estimates of its inputs without reading any data.
//!
//! Series and sample counts are upper bounds, so they are too high wherever filters or grouping reduce the rows. The
//! measured values that are shown next to them reveal where.

use super::op::{Grouping, Matching, Op, Param, SetOp, TopKKind};
use pharos_promql::ast::Cardinality;

/// The size of a set of series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanEstimate {
    pub series: u64,
    /// The number of samples. A native histogram counts in proportion to its size.
    pub samples: u64,
    /// For an operator, the size of its rows in memory. For a read, the size in storage.
    pub bytes: u64,
}

/// The assumed size of a row's labels, in bytes.
const LABEL_BYTES: u64 = 128;

impl PlanEstimate {
    /// Returns the sum of both estimates.
    pub fn plus(self, more: Self) -> Self {
        Self {
            series: self.series.saturating_add(more.series),
            samples: self.samples.saturating_add(more.samples),
            bytes: self.bytes.saturating_add(more.bytes),
        }
    }

    /// Returns the estimate for rows that have a value at every step.
    pub fn full(series: u64, steps: usize) -> Self {
        let steps = steps as u64;
        let row_bytes = LABEL_BYTES + steps * 8 + steps.div_ceil(64) * 8;
        Self { series, samples: series.saturating_mul(steps), bytes: series.saturating_mul(row_bytes) }
    }
}

impl Op {
    /// Returns an upper bound on the operator's output on a grid of `steps` steps when it runs in `partitions`
    /// partitions. `inputs` are the estimates of its inputs, in order. The first input of a scan is its storage read.
    pub fn estimate(&self, inputs: &[PlanEstimate], steps: usize, partitions: usize) -> PlanEstimate {
        let series = |input: usize| inputs.get(input).map_or(0, |figures| figures.series);
        match self {
            Self::Empty => PlanEstimate::default(),
            Self::Constant(_)
            | Self::Time
            | Self::Values(_)
            | Self::ScalarBinary(_)
            | Self::ScalarOf
            | Self::Absent { .. } => PlanEstimate::full(1, steps),
            Self::Aggregate { grouping, .. } | Self::Quantile { grouping, .. } if is_one_group(grouping) => {
                PlanEstimate::full(series(0).min(partitions as u64), steps)
            }
            Self::AggregateK { kind, grouping, k: Param::Constant(k), .. } => {
                let all = PlanEstimate::full(series(0), steps);
                let kept = if k.0 >= 1.0 { (k.0 as u64).saturating_mul(partitions as u64) } else { 0 };
                match kind {
                    TopKKind::LimitRatio => all,
                    TopKKind::Limitk | TopKKind::Topk | TopKKind::Bottomk if is_one_group(grouping) => {
                        PlanEstimate { samples: all.samples.min(kept.saturating_mul(steps as u64)), ..all }
                    }
                    TopKKind::Limitk | TopKKind::Topk | TopKKind::Bottomk => all,
                }
            }
            // In the worst case, every input sample has a distinct value and gets its own row.
            Self::CountValues { .. } => PlanEstimate::full(inputs.first().map_or(0, |figures| figures.samples), steps),
            Self::Match { matching, .. } => PlanEstimate::full(matched(matching, series(0), series(1)), steps),
            Self::Set { op: SetOp::Or, .. } => PlanEstimate::full(series(0).saturating_add(series(1)), steps),
            _ => PlanEstimate::full(series(0), steps),
        }
    }
}

fn is_one_group(grouping: &Grouping) -> bool {
    !grouping.without && grouping.labels.is_empty()
}

fn matched(matching: &Matching, left: u64, right: u64) -> u64 {
    match matching.card {
        Cardinality::ManyToOne => left,
        Cardinality::OneToMany => right,
        Cardinality::OneToOne | Cardinality::ManyToMany => match (matching.fill_left, matching.fill_right) {
            (None, None) => left.min(right),
            (None, Some(_)) => left,
            (Some(_), None) => right,
            (Some(_), Some(_)) => left.saturating_add(right),
        },
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;
    use crate::lower::{Settings, lower};
    use crate::plan::{Plan, Query, passes};

    const STEPS: usize = 10;
    const SETTINGS: Settings = Settings { end_ms: 90_000, step_ms: Some(10_000), ..Settings::INSTANT };

    /// Returns the estimate of a plan in which each selector reads seven series.
    fn estimated(plan: &Plan) -> PlanEstimate {
        let read = PlanEstimate { series: 7, samples: 700, bytes: 900 };
        let below = plan.inputs.iter().map(estimated);
        let inputs: Vec<_> = matches!(plan.op, Op::Scan(_)).then_some(read).into_iter().chain(below).collect();
        plan.op.estimate(&inputs, STEPS, 1)
    }

    #[test]
    fn no_operator_is_reckoned_to_give_more_than_it_can() {
        for (text, series, samples) in [
            ("x", 7, 70),
            ("rate(x[5m])", 7, 70),
            ("sum(x)", 1, 10),
            ("sum by (a) (x)", 7, 70),
            ("topk(2, x)", 7, 20),
            ("topk by (a) (2, x)", 7, 70),
            ("limit_ratio(0.5, x)", 7, 70),
            ("count_values(\"v\", x)", 70, 700),
            ("x / y", 7, 70),
            ("x / on (a) group_right () sum(y)", 1, 10),
            ("x or y", 14, 140),
            ("x and y", 7, 70),
            ("absent(x)", 1, 10),
            ("1 + scalar(x)", 1, 10),
        ] {
            let parsed = parse_expr(text, &ParserOptions::ALL).unwrap();
            let Query::Rows(plan) = lower(&parsed, &SETTINGS).unwrap().query else { panic!("{text} has rows") };
            let got = estimated(&passes::rewrite(plan));
            assert_eq!((got.series, got.samples), (series, samples), "{text}");
            assert!(got.bytes >= got.samples * 8, "{text}");
        }
    }
}
