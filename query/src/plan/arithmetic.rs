//! Binary operators on floats. They match Go's results where Rust's behavior is unspecified.

use pharos_promql::ast::BinaryOp;

/// Returns `left op right` for scalars. A comparison returns 1 or 0.
///
/// # Panics
/// Panics for set and histogram operators, which the parser rejects between scalars.
pub fn scalar_op(op: BinaryOp, left: f64, right: f64) -> f64 {
    match op {
        BinaryOp::Add => left + right,
        BinaryOp::Sub => left - right,
        BinaryOp::Mul => left * right,
        BinaryOp::Div => left / right,
        // The result has the sign of the dividend, as in C.
        BinaryOp::Mod => left % right,
        BinaryOp::Pow => left.powf(right),
        BinaryOp::Atan2 => left.atan2(right),
        BinaryOp::BitAnd => bitwise(left, right, |left, right| left & right),
        BinaryOp::BitOr => bitwise(left, right, |left, right| left | right),
        BinaryOp::BitXor => bitwise(left, right, |left, right| left ^ right),
        _ => f64::from(compare(op, left, right)),
    }
}

/// Returns NaN unless both operands are integers from 0 to 2^53 - 1. A larger one may have lost its lowest bits.
fn bitwise(left: f64, right: f64, op: fn(u64, u64) -> u64) -> f64 {
    let is_exact = |value: f64| (0.0..(1u64 << 53) as f64).contains(&value) && value.fract() == 0.0;
    if is_exact(left) && is_exact(right) { op(left as u64, right as u64) as f64 } else { f64::NAN }
}

/// Returns whether a comparison holds. With a NaN operand, only `!=` holds.
///
/// # Panics
/// Panics if `op` is not a comparison.
pub fn compare(op: BinaryOp, left: f64, right: f64) -> bool {
    match op {
        BinaryOp::Eq => left == right,
        BinaryOp::NotEq => left != right,
        BinaryOp::Less => left < right,
        BinaryOp::LessEq => left <= right,
        BinaryOp::Greater => left > right,
        BinaryOp::GreaterEq => left >= right,
        _ => unreachable!("{op:?} has no value for two floats"),
    }
}

/// Returns whether the result is a different quantity than the operands, so that their metric name no longer applies.
pub fn changes_meaning(op: BinaryOp) -> bool {
    use BinaryOp::{Add, Atan2, Div, Mod, Mul, Pow, Sub};
    matches!(op, Add | Sub | Mul | Div | Mod | Pow | Atan2) || op.is_bitwise()
}

/// Returns whether the operator applies only to native histograms, so that two floats have no result.
pub fn is_trim(op: BinaryOp) -> bool {
    matches!(op, BinaryOp::TrimLower | BinaryOp::TrimUpper)
}
