//! Step-by-step evaluation of row pairs that contain native histograms.

use pharos_promql::ast::BinaryOp;

use super::Side;
use crate::functions::grid::set_bits;
use crate::functions::histogram::{Outcome, binary};
use crate::functions::{FunctionAnnotations, HistogramSteps};
use crate::plan::arithmetic::{compare, is_trim, scalar_op};
use crate::value::Point;

pub(super) struct Points {
    op: BinaryOp,
    return_bool: bool,
    /// The histograms of the current row.
    pub histograms: HistogramSteps,
    /// The steps of the current row at which a comparison is false.
    dropped: Vec<u64>,
    /// The annotations of all rows.
    pub annotations: FunctionAnnotations,
}

impl Points {
    pub(super) fn new(op: BinaryOp, return_bool: bool) -> Self {
        Self {
            op,
            return_bool,
            histograms: HistogramSteps::default(),
            dropped: Vec::new(),
            annotations: FunctionAnnotations::default(),
        }
    }

    /// Evaluates the steps in `bits` and clears those without a result. Float results are written to `values`.
    pub(super) fn compute(&mut self, [left, right]: [Side<'_>; 2], bits: &mut [u64], values: &mut [f64]) {
        self.histograms.clear();
        self.dropped.clear();
        self.dropped.resize(bits.len(), 0);
        for (word, bits) in bits.iter_mut().enumerate() {
            for bit in set_bits(*bits) {
                let step = word * 64 + bit;
                match self.element(left.point(step), &right.point(step)) {
                    StepResult::Point(Point::Float(value)) => values[step] = value,
                    StepResult::Point(Point::Histogram(histogram)) => self.histograms.set(step, histogram),
                    StepResult::Dropped => self.dropped[word] |= 1 << bit,
                    StepResult::None => *bits &= !(1 << bit),
                }
            }
        }
    }

    /// Clears the steps at which a comparison does not hold.
    pub(super) fn filter(&self, bits: &mut [u64]) {
        bits.iter_mut().zip(&self.dropped).for_each(|(bits, dropped)| *bits &= !dropped);
    }

    fn element(&mut self, left: Point, right: &Point) -> StepResult {
        let outcome = match (&left, right) {
            (Point::Float(left), Point::Float(right)) if self.op.is_comparison() => {
                Outcome::Holds(compare(self.op, *left, *right))
            }
            (Point::Float(left), Point::Float(right)) if !is_trim(self.op) => {
                Outcome::Value(Point::Float(scalar_op(self.op, *left, *right)))
            }
            _ => binary::apply(self.op, &left, right, &mut self.annotations),
        };
        match outcome {
            Outcome::Value(point) => StepResult::Point(point),
            Outcome::Holds(holds) if self.return_bool => StepResult::Point(Point::Float(f64::from(holds))),
            Outcome::Holds(true) => StepResult::Point(left),
            Outcome::Holds(false) => StepResult::Dropped,
            Outcome::Nothing => StepResult::None,
        }
    }
}

/// The outcome of one step.
enum StepResult {
    Point(Point),
    /// The comparison does not hold.
    Dropped,
    None,
}
