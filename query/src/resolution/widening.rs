//! Decides whether a scan selects its series again, together with the windows around its range.
//!
//! Only a selection shows whether raw samples have expired. Selecting again reads no samples, and leaves the queries
//! over raw samples as cheap as they can be.

use pharos_model::TimeRange;
use pharos_storage::downsample::ESTIMATE_REACH_WINDOWS;
use pharos_storage::select::{Aggregate, Downsampling};

use super::accuracy::{Accuracy, accuracy_of};
use super::{Resolution, aligned};
use crate::functions::{Grid, RangeFunction};
use crate::plan::{Read, Scan};
use crate::source::{ResolutionRead, SelectRequest};

/// What a scan needs beyond its range where it reads downsampled data: all that an [estimate](super::estimate) or the
/// [lookback](super::lookback) of an instant selector depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Widening {
    /// Data up to this resolution gives the exact result as it is.
    exact_up_to_ms: i64,
    /// Whether the scan may get inexact data although the raw samples still exist.
    is_approximate: bool,
    /// Whether the function relates the samples of a range to each other.
    is_difference: bool,
}

impl Widening {
    pub(crate) fn for_scan(scan: &Scan, grid: &Grid, wanted: Resolution) -> Option<Self> {
        let function = if let Read::Range { call, .. } = &scan.read { Some(call.function) } else { None };
        let (accuracy, _) = accuracy_of(&scan.read)?;
        Some(Self {
            exact_up_to_ms: aligned(scan, grid).next().filter(|_| accuracy == Accuracy::Exact).unwrap_or(0),
            is_approximate: matches!(wanted, Resolution::Step | Resolution::UpTo(_)),
            is_difference: accuracy == Accuracy::ExactByEnds || function == Some(RangeFunction::Irate),
        })
    }

    /// Returns the request that replaces `request`, or `None` if the selection that it gave is enough.
    pub(crate) fn apply(self, request: &SelectRequest, read: ResolutionRead) -> Option<SelectRequest> {
        let downsampling = request.downsampling?;
        let Self { exact_up_to_ms, is_approximate, is_difference } = self;
        if !(read.is_past_raw || is_approximate) || read.coarsest_ms <= exact_up_to_ms {
            return None;
        }

        // With this aggregate, overlapping sources are not interleaved, which would distort the scrape interval. It
        // would also change which files may replace raw ones, so it is used only if none may.
        let reads_ends = is_difference && downsampling.resolution_ms == 0;
        let aggregate = if reads_ends { Aggregate::Ends { tail_secs: 0 } } else { downsampling.aggregate };
        let downsampling = Downsampling { aggregate, for_estimates: true, ..downsampling };
        Some(widened(request, ESTIMATE_REACH_WINDOWS * read.coarsest_ms, downsampling))
    }
}

fn widened(request: &SelectRequest, margin_ms: i64, downsampling: Downsampling) -> SelectRequest {
    let TimeRange { start_ms, end_ms } = request.range;
    let range = TimeRange::new(start_ms.saturating_sub(margin_ms), end_ms.saturating_add(margin_ms));
    SelectRequest { range, newest_only: false, downsampling: Some(downsampling), ..request.clone() }
}
