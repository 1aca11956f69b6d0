//! The choice between raw and downsampled data files for a query. See [`accuracy`] for the effect on each function.

pub mod accuracy;
pub(crate) mod estimate;
pub(crate) mod lookback;
pub(crate) mod widening;

use std::str::FromStr;

use pharos_model::duration;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::select::{Aggregate, Downsampling};

use self::accuracy::{Accuracy, accuracy_of};
use crate::functions::Grid;
use crate::plan::{Read, Scan};

/// Minimum number of downsampled samples per step, and per range, for [`Resolution::Step`] to use a resolution.
const SAMPLES_PER_STEP_MIN: i64 = 2;
const SAMPLES_PER_RANGE_MIN: i64 = 5;
/// Maximum amount by which a range may exceed a whole number of downsampled windows when their ends are read. It allows
/// for Grafana's `$__rate_interval`, which is a step plus a scrape interval.
const TAIL_MS_MAX: i64 = 60_000;

/// The resolution of the data that a query may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Resolution {
    /// Raw samples only.
    #[default]
    Raw,
    /// Raw samples wherever they exist, and downsampled data where they are past retention. Rules use this.
    RawFirst,
    /// Downsampled data where the result equals the raw result, and where the raw samples are past retention.
    Auto,
    /// Downsampled data wherever `Auto` reads it. In addition, functions with approximate results read downsampled data
    /// that is fine enough for their step and range.
    Step,
    /// Downsampled data with a resolution of at most this many milliseconds, wherever the function supports it.
    UpTo(i64),
}

/// The error for a string that is not a valid resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be raw, auto, step, 5m or 1h")]
pub struct UnknownResolution;

impl FromStr for Resolution {
    type Err = UnknownResolution;

    /// Parses a resolution. As in Thanos, any other duration selects the next finer resolution.
    fn from_str(text: &str) -> Result<Self, UnknownResolution> {
        match text {
            "raw" => return Ok(Self::Raw),
            "auto" => return Ok(Self::Auto),
            "step" => return Ok(Self::Step),
            _ => {}
        }
        let at_most_ms = duration::parse_ms(text).map_err(|_| UnknownResolution)?;
        Ok(coarsest_within(at_most_ms).map_or(Self::Raw, Self::UpTo))
    }
}

fn coarsest_within(at_most_ms: i64) -> Option<i64> {
    RESOLUTIONS_MS.into_iter().rev().find(|resolution_ms| *resolution_ms <= at_most_ms)
}

impl Resolution {
    /// Returns the effective resolution for a query with this step. If the step is too short for any downsampled data,
    /// `Step` becomes `Auto`, which is exact and so allows the result to be cached.
    pub(crate) fn at_step(self, step_ms: Option<i64>) -> Self {
        let is_short = step_ms.is_some_and(|step_ms| step_ms / SAMPLES_PER_STEP_MIN < RESOLUTIONS_MS[0]);
        if self == Self::Step && is_short { Self::Auto } else { self }
    }

    /// Returns the width of the downsampled windows that were explicitly requested, each of which may have only one
    /// sample. Returns 0 for the other modes.
    pub(crate) fn window_ms(self) -> i64 {
        match self {
            Self::Raw | Self::RawFirst | Self::Auto | Self::Step => 0,
            Self::UpTo(resolution_ms) => resolution_ms,
        }
    }
}

/// Returns how a scan reads downsampled data, or `None` if it needs raw samples. `start_timestamps` is whether the scan
/// uses start timestamps.
pub(crate) fn downsampling(
    scan: &Scan,
    grid: &Grid,
    wanted: Resolution,
    start_timestamps: bool,
) -> Option<Downsampling> {
    let (accuracy, aggregate) = accuracy_of(&scan.read)?;
    let range_ms = if let Read::Range { range_ms, .. } = scan.read { range_ms } else { 0 };
    let near_ms = match (wanted, accuracy) {
        (Resolution::Raw, _) => return None,
        (Resolution::RawFirst, _) | (_, Accuracy::Rough) => Some(0),
        (Resolution::UpTo(resolution_ms), _) => Some(resolution_ms),
        (Resolution::Step, Accuracy::Near | Accuracy::ExactByEnds) => {
            let of_step_ms = if grid.n == 1 { i64::MAX } else { grid.step_ms / SAMPLES_PER_STEP_MIN };
            coarsest_within(of_step_ms.min(range_ms / SAMPLES_PER_RANGE_MIN))
        }
        (Resolution::Auto | Resolution::Step, _) => None,
    };

    let at = |resolution_ms| Downsampling { aggregate, resolution_ms, for_estimates: false };
    let exact = |resolution_ms: i64| match accuracy {
        Accuracy::Exact => Some(at(resolution_ms)),
        Accuracy::ExactForWholeWindows => (range_ms % resolution_ms == 0).then(|| at(resolution_ms)),
        Accuracy::ExactByEnds => {
            let tail_ms = range_ms % resolution_ms;
            let fits = range_ms >= resolution_ms && tail_ms <= TAIL_MS_MAX && !start_timestamps;
            let aggregate = Aggregate::Ends { tail_secs: tail_ms.unsigned_abs().div_ceil(1_000) as u8 };
            fits.then_some(Downsampling { aggregate, resolution_ms, for_estimates: false })
        }
        Accuracy::Near | Accuracy::Rough => None,
    };

    Some(near_ms.map(at).or_else(|| aligned(scan, grid).find_map(exact)).unwrap_or(at(0)))
}

/// Returns the resolutions, coarsest first, for which every reference time of a scan falls on the end of a window.
fn aligned(scan: &Scan, grid: &Grid) -> impl Iterator<Item = i64> {
    let step_ms = if grid.n == 1 || scan.selector.shift.at.is_some() { 0 } else { grid.step_ms };
    let first_ms = scan.selector.shift.reference(grid.start_ms);
    RESOLUTIONS_MS
        .into_iter()
        .rev()
        .filter(move |resolution_ms| first_ms % resolution_ms == 0 && step_ms % resolution_ms == 0)
}

#[cfg(test)]
mod tests;
