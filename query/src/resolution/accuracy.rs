//! How the answer of each function from downsampled samples compares with that of all samples. The page `docs/manual/downsampling.md` has
//! the same table, and tests compare both with what functions do.

use pharos_promql::Function;
use pharos_storage::select::Aggregate;

pub use crate::functions::Accuracy;
use crate::functions::{RangeFunction, Selection};
use crate::plan::Read;

/// What a selector or range function has of downsampled samples; `None` where it needs all of them.
pub(crate) fn accuracy_of(read: &Read) -> Option<(Accuracy, Aggregate)> {
    match read {
        Read::Instant { .. } | Read::SampleTime { .. } | Read::FloatTime { .. } | Read::StartTime { .. } => {
            Some((Accuracy::Exact, Aggregate::Last))
        }
        Read::Range { call, selection: Selection::Plain, .. } => call.function.downsampled(),
        Read::Smoothed { .. } | Read::Range { .. } => None,
    }
}

/// The rows of the manual's table: the functions of range vectors, by accuracy and name.
pub fn table() -> Vec<(Option<Accuracy>, Vec<&'static str>)> {
    let kinds = [Accuracy::Exact, Accuracy::ExactForWholeWindows, Accuracy::ExactByEnds, Accuracy::Near];
    let of_kind = |kind: Option<Accuracy>| {
        let functions =
            Function::all().iter().filter_map(|function| Some((function.name, RangeFunction::of(function.id)?)));
        let own = functions.filter(|(_, id)| id.downsampled().map(|(accuracy, _)| accuracy) == kind);
        let mut names: Vec<_> = own.map(|(name, _)| name).collect();
        names.sort_unstable();
        names
    };
    kinds.into_iter().map(Some).chain([None]).map(|kind| (kind, of_kind(kind))).collect()
}
