//! Properties of a plan's rows that hold regardless of the data.

use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::{MatchOp, Matcher};
use pharos_promql::ast::Cardinality;

use crate::functions::RangeFunction;
use crate::plan::arithmetic::is_trim;
use crate::plan::names::{METADATA_LABELS, is_metadata_label};
use crate::plan::{
    AggregateKind, Grouping, HistogramCall, MapFunction, NameRule, Op, Plan, Read, Relabel, Scan, SetOp,
};

/// Returns the matchers that all rows satisfy and that the index can evaluate efficiently. These are `=` and `=~`
/// matchers that require the label to be present.
pub(super) fn holds(plan: &Plan) -> Vec<Matcher> {
    let input = |i: usize| holds(&plan.inputs[i]);
    let keeping = |keeps: &dyn Fn(&str) -> bool, mut matchers: Vec<Matcher>| {
        matchers.retain(|matcher| keeps(&matcher.name));
        matchers
    };

    match &plan.op {
        Op::Scan(scan) => {
            let selects =
                |matcher: &&Matcher| matches!(matcher.op, MatchOp::Equal | MatchOp::Regex) && !matcher.matches_empty();
            scan.selector.matchers.iter().filter(selects).cloned().collect()
        }
        Op::Map { .. }
        | Op::RangeOverSubquery { .. }
        | Op::Merge { .. }
        | Op::AggregateK { .. }
        | Op::Sort(_)
        | Op::Repeat
        | Op::Share(_) => input(0),
        Op::Relabel(Relabel::Replace { destination, .. } | Relabel::Join { destination, .. }) => {
            keeping(&|name| name != destination, input(0))
        }
        Op::Aggregate { grouping, .. } | Op::Quantile { grouping, .. } => {
            keeping(&|name| grouping.keeps(name), input(0))
        }
        Op::CountValues { grouping, label } => keeping(&|name| grouping.keeps(name) && name != label, input(0)),
        Op::Histogram { call, .. } => {
            let changed = |name: &str| matches!(call, HistogramCall::Quantiles { label } if label == name);
            keeping(&|name| name != BUCKET_LABEL && !changed(name), input(0))
        }
        Op::Set { op: SetOp::And, grouping } => both(input(0), keeping(&|name| grouping.keeps(name), input(1))),
        Op::Set { op: SetOp::Unless, .. } => input(0),
        Op::Set { op: SetOp::Or, .. } => {
            let right = input(1);
            input(0).into_iter().filter(|matcher| right.contains(matcher)).collect()
        }
        Op::Match { matching, .. } => {
            if matching.fill_left.is_some() || matching.fill_right.is_some() {
                return Vec::new();
            }

            let (many, one) = if matching.card == Cardinality::OneToMany { (1, 0) } else { (0, 1) };
            let on = |name: &str| matching.on.keeps(name);
            let of_one = keeping(&on, input(one));
            let of_many = match matching.card {
                Cardinality::OneToOne => keeping(&on, input(many)),
                _ => input(many),
            };
            keeping(&|name| !matching.include.iter().any(|copied| copied == name), both(of_many, of_one))
        }
        Op::Info(_)
        | Op::Constant(_)
        | Op::Time
        | Op::Values(_)
        | Op::Empty
        | Op::Raw { .. }
        | Op::Sources { .. }
        | Op::BroadcastMatch { .. }
        | Op::CheckMatches(_)
        | Op::ScalarBinary(_)
        | Op::ScalarOf
        | Op::VectorOf
        | Op::Absent { .. } => Vec::new(),
    }
}

fn both(mut matchers: Vec<Matcher>, more: Vec<Matcher>) -> Vec<Matcher> {
    for matcher in more {
        if !matchers.contains(&matcher) {
            matchers.push(matcher);
        }
    }
    matchers
}

/// Returns whether a matcher on `label` can be pushed down to the plan's scan. Skipping series by that label must
/// remove exactly the rows with those values, and must change neither other rows nor annotations.
pub(super) fn takes(plan: &Plan, label: &str) -> bool {
    let input = || takes(&plan.inputs[0], label);
    match &plan.op {
        Op::Scan(scan) => is_silent(&scan.read),
        Op::Map { function, .. } => is_silent_map(function, &plan.inputs[0]) && input(),
        Op::Repeat => input(),
        Op::Aggregate { kind, grouping } => {
            let counts = matches!(kind, AggregateKind::Count | AggregateKind::Group);
            grouping.keeps(label) && (counts || has_floats_only(&plan.inputs[0])) && input()
        }
        Op::Set { op: SetOp::And | SetOp::Unless, .. } => input(),
        _ => false,
    }
}

/// Returns whether a read never produces annotations or errors.
fn is_silent(read: &Read) -> bool {
    use RangeFunction as F;
    match read {
        Read::Instant { .. } | Read::SampleTime { .. } | Read::StartTime { .. } => true,
        // A smoothed read warns about mixed floats and histograms, and `info` rejects histograms.
        Read::Smoothed { .. } | Read::FloatTime { .. } => false,
        Read::Range { call, .. } => matches!(
            call.function,
            F::CountOverTime
                | F::PresentOverTime
                | F::LastOverTime
                | F::FirstOverTime
                | F::TsOfLastOverTime
                | F::TsOfFirstOverTime
                | F::Changes
                | F::Resets
        ),
    }
}

fn is_silent_map(function: &MapFunction, input: &Plan) -> bool {
    match function {
        MapFunction::WithScalar { op, .. } => !is_trim(*op) && has_floats_only(input),
        MapFunction::Negate
        | MapFunction::Math(_)
        | MapFunction::Date(_)
        | MapFunction::EvaluationTime
        | MapFunction::HistogramStat(_) => true,
    }
}

/// Returns whether the plan never produces a native histogram. Returns `false` if that depends on the data.
fn has_floats_only(plan: &Plan) -> bool {
    use RangeFunction as F;
    let input = || has_floats_only(&plan.inputs[0]);
    match &plan.op {
        Op::Scan(scan) => match &scan.read {
            Read::SampleTime { .. } | Read::StartTime { .. } => true,
            Read::Range { call, .. } => !matches!(
                call.function,
                F::Rate
                    | F::Increase
                    | F::Delta
                    | F::Irate
                    | F::Idelta
                    | F::SumOverTime
                    | F::AvgOverTime
                    | F::LastOverTime
                    | F::FirstOverTime
            ),
            Read::Instant { .. } | Read::Smoothed { .. } | Read::FloatTime { .. } => false,
        },
        Op::Map { function: MapFunction::Negate | MapFunction::WithScalar { .. }, .. } | Op::Repeat => input(),
        Op::Map { .. } => true,
        Op::Aggregate { kind: AggregateKind::Sum | AggregateKind::Avg, .. } => input(),
        Op::Aggregate { .. } | Op::Quantile { .. } | Op::CountValues { .. } => true,
        Op::Set { op: SetOp::And | SetOp::Unless, .. } => input(),
        _ => false,
    }
}

/// Returns whether no two rows have the same values for the labels that `on` keeps.
pub(super) fn is_unique_on(plan: &Plan, on: &Grouping) -> bool {
    let input = || is_unique_on(&plan.inputs[0], on);
    match &plan.op {
        Op::Aggregate { grouping, .. } | Op::Quantile { grouping, .. } => keeps_all_of(on, grouping),
        // If dropping names could make rows equal, there is a merge above the scan, and this arm is not reached.
        Op::Scan(Scan { names: NameRule::Drop, .. }) => keeps_all_but_name(on),
        // A name that all series share does not distinguish them.
        Op::Scan(scan) => {
            let one_name = |m: &Matcher| m.name == METRIC_NAME && m.op == MatchOp::Equal && !m.value.is_empty();
            scan.selector.matchers.iter().any(one_name) && keeps_all_but_name(on)
        }
        Op::Map { names, .. } if names.drops() => {
            keeps_all_but_name(on) || is_unique_on(&plan.inputs[0], &without_metadata_labels(on))
        }
        Op::Map { .. } => input(),
        Op::AggregateK { .. } | Op::Sort(_) | Op::Repeat => input(),
        Op::Set { op: SetOp::And | SetOp::Unless, .. } => input(),
        _ => false,
    }
}

fn keeps_all_but_name(on: &Grouping) -> bool {
    on.without && on.labels.is_empty()
}

/// Returns the grouping without the metadata labels, which are dropped with the name.
fn without_metadata_labels(on: &Grouping) -> Grouping {
    let metadata = METADATA_LABELS.map(str::to_owned);
    let labels = match on.without {
        true => [on.labels.as_slice(), metadata.as_slice()].concat(),
        false => on.labels.iter().filter(|label| !is_metadata_label(label)).cloned().collect(),
    };
    Grouping::new(on.without, &labels)
}

/// Returns whether `on` keeps every label that the output rows of `grouping` may have.
fn keeps_all_of(on: &Grouping, grouping: &Grouping) -> bool {
    match (on.without, grouping.without) {
        (_, false) => grouping.labels.iter().all(|label| on.keeps(label)),
        (true, true) => on.labels.iter().all(|label| grouping.labels.contains(label)),
        (false, true) => false,
    }
}
