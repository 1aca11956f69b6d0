//! Builds the storage request of a scan, which depends only on its plan and its evaluation times.

use pharos_model::TenantId;

use crate::exec::instant::InstantRead;
use crate::functions::{Grid, RangeWindow};
use crate::plan::classic::stored_matchers;
use crate::plan::{Read, Scan};
use crate::source::SelectRequest;

/// The way in which a scan selects the samples of a series for each step.
#[derive(Clone, Copy, Debug)]
pub(in crate::exec) enum SampleWindow {
    Instant(InstantRead),
    Range(RangeWindow),
}

impl SampleWindow {
    pub(in crate::exec) fn of(scan: &Scan) -> Self {
        let shift = scan.selector.shift;
        Self::Instant(match &scan.read {
            Read::Instant { lookback_ms } => InstantRead::Newest { lookback_ms: *lookback_ms },
            Read::SampleTime { lookback_ms } => InstantRead::NewestTime { lookback_ms: *lookback_ms },
            Read::FloatTime { lookback_ms } => InstantRead::FloatTime { lookback_ms: *lookback_ms },
            Read::StartTime { lookback_ms } => InstantRead::NewestStart { lookback_ms: *lookback_ms },
            Read::Smoothed { lookback_ms } => InstantRead::Smoothed { lookback_ms: *lookback_ms },
            Read::Range { range_ms, selection, lookback_ms, .. } => {
                return Self::Range(RangeWindow {
                    range_ms: *range_ms,
                    offset_ms: shift.offset_ms,
                    at_ms: shift.at,
                    selection: *selection,
                    lookback_ms: *lookback_ms,
                });
            }
        })
    }
}

/// Returns the request for the samples that a scan needs for all steps of a grid. It assumes that start timestamps are
/// enabled.
pub fn request_of(scan: &Scan, grid: &Grid, tenant: &TenantId) -> SelectRequest {
    let look = SampleWindow::of(scan);
    let range = match &look {
        SampleWindow::Instant(read) => read.range(grid, &scan.selector.shift),
        SampleWindow::Range(window) => window.read_range(grid),
    };

    // An instant selector at a single evaluation time needs only the newest sample of each series, unless it is
    // smoothed.
    let newest_only =
        grid.n == 1 && matches!(look, SampleWindow::Instant(read) if !matches!(read, InstantRead::Smoothed { .. }));

    SelectRequest {
        tenant: tenant.clone(),
        matchers: stored_matchers(&scan.selector.matchers),
        range,
        newest_only,
        totals_only: scan.totals_only,
        start_timestamps: scan.read.looks_at_start_timestamps(),
        downsampling: None,
    }
}
