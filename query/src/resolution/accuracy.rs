//! The accuracy of each function on downsampled data, compared with raw samples. `docs/manual/storage.md` has the
//! same table, and tests check both against the functions' behavior.

use pharos_promql::Function;
use pharos_storage::select::Aggregate;

pub use crate::functions::Accuracy;
use crate::functions::{RangeFunction, Selection};
use crate::plan::Read;

/// Returns the accuracy of a selector or range function on downsampled data and the aggregate that it reads, or `None`
/// if it needs raw samples.
pub(crate) fn accuracy_of(read: &Read) -> Option<(Accuracy, Aggregate)> {
    match read {
        Read::Instant { .. } | Read::SampleTime { .. } | Read::FloatTime { .. } | Read::StartTime { .. } => {
            Some((Accuracy::Exact, Aggregate::Last))
        }
        Read::Range { call, selection: Selection::Plain, .. } => call.function.downsampled(),
        Read::Smoothed { .. } | Read::Range { .. } => None,
    }
}

/// Returns the rows of the manual's table: the range functions, grouped by accuracy and sorted by name.
pub fn table() -> Vec<(Option<Accuracy>, Vec<&'static str>)> {
    let kinds =
        [Accuracy::Exact, Accuracy::ExactForWholeWindows, Accuracy::ExactByEnds, Accuracy::Near, Accuracy::Rough];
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
