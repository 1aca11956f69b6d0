//! Arithmetic and comparison operators between two vectors.
//!
//! Prometheus applies its matching rules to each step separately. Two series of one match group are allowed on the
//! "one" side as long as they are never present at the same step, so a plain hash join on labels is not enough.
//! Instead, the rows of both sides are collected by match group, and each pair is evaluated at the steps where both
//! have a value (the AND of their bitmaps).

mod concurrent;
mod elements;
mod labels;
mod points;
mod sides;

use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use pharos_promql::ast::{BinaryOp, Cardinality};

use self::elements::{Operand, Operands};
use self::labels::ResultLabels;
use self::points::Points;
use self::sides::{Group, Sides};
use super::RowStream;
use super::context::QueryContext;
use super::input::once;
use super::keys::StepsByKey;
use super::match_log::ResultHashes;
use super::merge::RowMerger;
use super::operator_context::OperatorContext;
use crate::batch::{Row, RowBuffer};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::annotations;
use crate::plan::arithmetic::is_trim;
use crate::plan::{Matching, Op};
use crate::value::Point;

/// The output is charged to the query in steps of this size, because a charge costs as much as a small match group.
const UNRESERVED_BYTES_MAX: usize = 16 << 10;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let (left, right) = concurrent::collect_sides(&call).await?;
        let Op::Match { matching, .. } = &*call.op else { unreachable!("planned as a match") };

        let joined = join_rows(&call, &left.rows, &right.rows)?;
        if joined.has_collision {
            return Err(fail(collision(matching.card)));
        }
        if let Some((_, message)) = joined.duplicate {
            return Err(fail(QueryError::Execution(message)));
        }
        joined.output.finish(&call.query)
    }))
}

/// The outcome of a join.
pub(super) struct Joined {
    pub output: RowMerger,
    /// The first step with a duplicate on the "one" side, and the error for it. No later step has been evaluated.
    pub duplicate: Option<(usize, String)>,
    pub has_collision: bool,
    /// The results that would collide with those of other rows of the "many" side. Only a broadcast join lists them.
    pub results: Option<ResultHashes>,
    _reservation: MemoryReservation,
}

/// Applies the operator of `call` to the rows of its operands.
pub(super) fn join_rows(call: &OperatorContext, left: &RowBuffer, right: &RowBuffer) -> Result<Joined> {
    let (Op::Match { op, matching, return_bool, names } | Op::BroadcastMatch { op, matching, return_bool, names, .. }) =
        &*call.op
    else {
        unreachable!("planned as a match")
    };

    let mut sides = Sides::new(left, right, matching, call.grid.words());
    let duplicate = sides.first_duplicate();
    if let Some(duplicate) = &duplicate {
        // The query will fail because of this duplicate series, unless another error occurs at an earlier step.
        // Only those earlier steps still need to be evaluated.
        sides.end_before(duplicate.step());
    }

    let mut join = Join {
        op: *op,
        return_bool: *return_bool,
        query: &call.query,
        swapped: matching.card == Cardinality::OneToMany,
        matching,
        sides: &sides,
        labels: ResultLabels::new(*op, matching, *names),
        output: RowMerger::new(call.grid.n),
        values: vec![0.0; call.grid.n],
        points: Points::new(*op, *return_bool),
        matched: vec![0; call.grid.words()],
        taken: StepsByKey::new(call.grid.words()),
        results: matches!(*call.op, Op::BroadcastMatch { .. }).then(|| ResultHashes::new(call.grid.n)),
        is_single_pair: false,
        pairs: 0,
        has_collision: false,
    };

    let reservation = QueryContext::reserve(&call.task, "match");
    for group in sides.groups() {
        join.group(group)?;
        if join.output.bytes() > reservation.size() + UNRESERVED_BYTES_MAX {
            reservation.try_resize(join.output.bytes())?;
        }
    }
    reservation.try_resize(join.output.bytes())?;

    call.add_annotations(join.points.annotations);
    Ok(Joined {
        output: join.output,
        duplicate: duplicate.map(|duplicate| (duplicate.step(), duplicate.message(matching))),
        has_collision: join.has_collision,
        results: join.results,
        _reservation: reservation,
    })
}

struct Join<'a> {
    op: BinaryOp,
    return_bool: bool,
    query: &'a QueryContext,
    /// Whether the left side is the "one" side.
    swapped: bool,
    matching: &'a Matching,
    sides: &'a Sides<'a>,
    labels: ResultLabels<'a>,
    output: RowMerger,
    /// The values of the current row.
    values: Vec<f64>,
    points: Points,
    /// The steps at which the current match group has a result, before comparison filters are applied.
    matched: Vec<u64>,
    /// The same for each of its result labels, to detect duplicate matches.
    taken: StepsByKey,
    results: Option<ResultHashes>,
    /// Whether each side of the current match group has at most one row, so that there can be no duplicate match.
    is_single_pair: bool,
    /// The number of pairs so far.
    pairs: usize,
    /// Whether two pairs of series matched at the same step in a way that the matching's cardinality does not allow.
    has_collision: bool,
}

impl Join<'_> {
    fn group(&mut self, group: Group<'_>) -> Result<()> {
        let fill_left = self.matching.fill_left.map(|fill| fill.0);
        let fill_right = self.matching.fill_right.map(|fill| fill.0);
        let (fill_many, fill_one) = if self.swapped { (fill_right, fill_left) } else { (fill_left, fill_right) };
        let fill_one = fill_one.map(|fill| (fill, self.sides.union(self.sides.one, group.one)));

        self.is_single_pair = group.many.len() <= 1 && group.one.len() <= 1;
        self.taken.clear();
        self.matched.fill(0);

        for many in group.many {
            let many = self.sides.many.get(*many);
            for one in group.one {
                let one = self.sides.one.get(*one);
                let bits = self.sides.both(many.present, one.present);
                self.pair(Side::Row(many), Side::Row(one), bits)?;
            }
            if let Some((fill, one_present)) = &fill_one {
                let bits = self.sides.without(many.present, one_present);
                self.pair(Side::Row(many), Side::Fill(*fill), bits)?;
            }
        }

        if let Some(fill) = fill_many {
            // A pair for which the operator is undefined, such as a float and a histogram, does not count as a match.
            // The fill value therefore also applies at its steps.
            let matched = self.matched.clone();
            for one in group.one {
                let one = self.sides.one.get(*one);
                let bits = self.sides.without(one.present, &matched);
                self.pair(Side::Fill(fill), Side::Row(one), bits)?;
            }
        }

        Ok(())
    }

    /// Applies the operator to one pair of matching series, at the steps in `bits`.
    fn pair(&mut self, many: Side<'_>, one: Side<'_>, mut bits: Vec<u64>) -> Result<()> {
        self.query.check_deadline_at(self.pairs)?;
        self.pairs += 1;
        if bits.iter().all(|word| *word == 0) {
            return Ok(());
        }

        let (left, right) = if self.swapped { (one, many) } else { (many, one) };
        let has_histograms = left.has_histograms() || right.has_histograms();
        if has_histograms {
            self.points.compute([left, right], &mut bits, &mut self.values);
        } else if is_trim(self.op) {
            self.points.annotations.add(annotations::incompatible_types("float", self.op.as_str(), "float"));
            return Ok(());
        }

        // Check for duplicate matches, which are an error. Steps at which the operator is undefined for this pair have
        // already been removed from `bits` and do not count. Steps at which a comparison is false do count, so the
        // check comes before the comparison filter.
        let (labels, drop_name) = self.labels.of(many.row(), one.row());
        if let Some(results) = &mut self.results {
            results.add(self.matching, labels, &bits);
        }
        // In one-to-one matching, any two results at the same step are a duplicate match, regardless of their labels.
        let key = if self.matching.card == Cardinality::OneToOne { &[] } else { labels };
        if !self.is_single_pair && !self.taken.add(key, &bits) {
            self.has_collision = true;
            return Ok(());
        }

        self.matched.iter_mut().zip(&bits).for_each(|(matched, bits)| *matched |= bits);
        if has_histograms {
            self.points.filter(&mut bits);
        } else {
            self.points.histograms.clear();
            let operands = Operands { left: left.operand(), right: right.operand() };
            if self.op.is_comparison() && !self.return_bool {
                operands.filter(self.op, &mut bits, &mut self.values);
            } else {
                operands.compute(self.op, &mut self.values);
            }
        }

        if bits.iter().all(|word| *word == 0) {
            return Ok(());
        }
        let values = &self.values;
        let histograms = Some(&self.points.histograms);
        self.output.add(Row { labels, drop_name, present: &bits, values, histograms })
    }
}

/// One side of a pair: a series, or the fill value that replaces a missing series. A fill value has only the labels
/// that were matched on.
#[derive(Clone, Copy)]
enum Side<'a> {
    Row(Row<'a>),
    Fill(f64),
}

impl<'a> Side<'a> {
    fn row(self) -> Option<Row<'a>> {
        match self {
            Self::Row(row) => Some(row),
            Self::Fill(_) => None,
        }
    }

    fn operand(self) -> Operand<'a> {
        match self {
            Self::Row(row) => Operand::Values(row.values),
            Self::Fill(value) => Operand::Fill(value),
        }
    }

    fn point(self, step: usize) -> Point {
        match self {
            Self::Row(row) => row.point(step),
            Self::Fill(value) => Point::Float(value),
        }
    }

    fn has_histograms(self) -> bool {
        matches!(self, Self::Row(row) if row.has_histograms())
    }
}

/// Returns the error for a duplicate match, in which two pairs of series yield conflicting results at the same step.
pub(super) fn collision(card: Cardinality) -> QueryError {
    QueryError::Execution(match card {
        Cardinality::OneToOne => {
            "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)".into()
        }
        _ => "multiple matches for labels: grouping labels must ensure unique matches".into(),
    })
}
