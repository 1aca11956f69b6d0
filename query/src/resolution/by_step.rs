//! The resolution that follows from a query's step, for those who take a near answer in seconds over the exact one in minutes.

use pharos_promql::duration::DurationValue;
use pharos_promql::{Expr, ExprKind};
use pharos_storage::downsample::RESOLUTIONS_MS;

use super::Resolution;
use crate::functions::{Accuracy, RangeFunction};

/// Samples of a copy that each step has at least, and each range.
const SAMPLES_PER_STEP_MIN: i64 = 2;
const SAMPLES_PER_RANGE_MIN: i64 = 5;

/// The coarsest that is fine enough for the step and for all ranges. [`Resolution::Auto`] where none is, where no function gains by it, and
/// where steps or ranges are not known before the query runs. An instant query has no step.
pub(crate) fn by_step(query: &Expr, step_ms: Option<i64>) -> Resolution {
    let mut at_most_ms = step_ms.map_or(i64::MAX, |step_ms| step_ms / SAMPLES_PER_STEP_MIN);
    let mut gains = false;
    query.walk(&mut |part| match &part.kind {
        ExprKind::Matrix(matrix) => match matrix.range {
            DurationValue::Ms(range_ms) => at_most_ms = at_most_ms.min(range_ms / SAMPLES_PER_RANGE_MIN),
            DurationValue::Expr(_) => at_most_ms = 0,
        },
        ExprKind::Subquery(_) => at_most_ms = 0,
        ExprKind::Call(call) => {
            let downsampled = RangeFunction::of(call.function.id).and_then(RangeFunction::downsampled);
            gains |= matches!(downsampled, Some((Accuracy::Near, _)));
        }
        _ => {}
    });
    let coarsest = RESOLUTIONS_MS.into_iter().rev().find(|resolution_ms| *resolution_ms <= at_most_ms);
    coarsest.filter(|_| gains).map_or(Resolution::Auto, Resolution::UpTo)
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;

    #[test]
    fn a_step_has_two_samples_and_a_range_five() {
        let (minutes, hour) = (Resolution::UpTo(300_000), Resolution::UpTo(3_600_000));
        for (query, step_minutes, expected) in [
            ("rate(a[24h])", Some(720), hour),
            ("sum(rate(a[12h15s])) / b", Some(720), hour),
            ("rate(a[2h])", Some(60), minutes),
            ("rate(a[24h])", Some(60), minutes),
            ("rate(a[24h]) / rate(b[1h])", Some(720), minutes),
            ("rate(a[5m])", Some(720), Resolution::Auto),
            ("rate(a[24h])", Some(9), Resolution::Auto),
            ("increase(a[30d])", None, hour),
            ("max_over_time(a[24h])", Some(720), Resolution::Auto),
            ("a", Some(720), Resolution::Auto),
            ("max_over_time(rate(a[24h])[1d:1m])", Some(720), Resolution::Auto),
            ("rate(a[step() * 2])", Some(720), Resolution::Auto),
        ] {
            let tree = parse_expr(query, &ParserOptions::ALL).unwrap();
            assert_eq!(by_step(&tree, step_minutes.map(|minutes| minutes * 60_000)), expected, "{query}");
        }
    }
}
