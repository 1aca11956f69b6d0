//! Decides whether a scan can be evaluated on condensed samples, which storage keeps between queries.

use pharos_model::TimeRange;

use crate::functions::{Grid, RangeFunction, Selection};
use crate::plan::{Op, Read};
use crate::source::{Condensing, Preserved};

/// If the windows of all steps have less than this in common, most of their samples are at the edges or in the head.
const MIDDLE_MS_MIN: i64 = 4 * 3_600_000;

pub(super) fn condensing(op: &Op, grid: &Grid) -> Option<Condensing> {
    use RangeFunction as F;
    let Op::Scan(scan) = op else { return None };
    let Read::Range { call, range_ms, selection: Selection::Plain, .. } = &scan.read else { return None };
    let preserved = match call.function {
        F::Rate | F::Increase => Preserved::Increase,
        F::SumOverTime | F::AvgOverTime | F::CountOverTime | F::PresentOverTime => Preserved::Sum,
        F::MinOverTime => Preserved::Min,
        F::MaxOverTime => Preserved::Max,
        _ => return None,
    };
    let first_end_ms = scan.selector.shift.reference(grid.range().start_ms);
    let last_start_ms = scan.selector.shift.reference(grid.range().end_ms).saturating_sub(*range_ms);
    let is_long = first_end_ms.saturating_sub(last_start_ms) >= MIDDLE_MS_MIN;
    // Windows are open on the left.
    is_long.then(|| Condensing { preserved, middle: TimeRange::new(last_start_ms + 1, first_end_ms) })
}
