//! Which data files a query reads: those with all samples, or their downsampled copies. See [`accuracy`] for what functions make of these.

pub mod accuracy;

use std::str::FromStr;

use pharos_model::duration;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::select::Downsampling;

use self::accuracy::{Accuracy, accuracy_of};
use crate::functions::Grid;
use crate::plan::{Read, Scan};

/// Samples of a copy that each step has at least, and each range, where [`Resolution::Step`] reads it.
const SAMPLES_PER_STEP_MIN: i64 = 2;
const SAMPLES_PER_RANGE_MIN: i64 = 5;

/// What a query may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Resolution {
    /// All samples.
    #[default]
    Raw,
    /// Downsampled ones where the answer is that of all samples, and where those are out of retention.
    Auto,
    /// As `Auto`; and functions whose answer is near read those that are fine enough for their step and their range.
    Step,
    /// Downsampled ones of at most so many milliseconds, wherever a function can make something of them.
    UpTo(i64),
}

/// A text that names no resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be raw, auto, step, 5m or 1h")]
pub struct UnknownResolution;

impl FromStr for Resolution {
    type Err = UnknownResolution;

    /// As in Thanos, another duration names the next finer resolution.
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
    /// What it comes to in a query with this step. One whose steps are too short for any copy is exact, so that its answer can be kept.
    pub(crate) fn at_step(self, step_ms: Option<i64>) -> Self {
        let is_short = step_ms.is_some_and(|step_ms| step_ms / SAMPLES_PER_STEP_MIN < RESOLUTIONS_MS[0]);
        if self == Self::Step && is_short { Self::Auto } else { self }
    }

    /// The width of the windows that there may be one sample of.
    pub(crate) fn window_ms(self) -> i64 {
        match self {
            Self::Raw | Self::Auto | Self::Step => 0,
            Self::UpTo(resolution_ms) => resolution_ms,
        }
    }
}

/// What a scan makes of downsampled samples; `None` where it needs all of them.
pub(crate) fn downsampling(scan: &Scan, grid: &Grid, wanted: Resolution) -> Option<Downsampling> {
    let (accuracy, aggregate) = accuracy_of(&scan.read)?;
    let resolution_ms = match (wanted, accuracy) {
        (Resolution::Raw, _) => return None,
        (Resolution::UpTo(resolution_ms), _) => resolution_ms,
        (Resolution::Auto, Accuracy::Near) => 0,
        (Resolution::Step, Accuracy::Near) => {
            let range_ms = if let Read::Range { range_ms, .. } = scan.read { range_ms } else { 0 };
            let of_step_ms = if grid.n == 1 { i64::MAX } else { grid.step_ms / SAMPLES_PER_STEP_MIN };
            coarsest_within(of_step_ms.min(range_ms / SAMPLES_PER_RANGE_MIN)).unwrap_or(0)
        }
        (Resolution::Auto | Resolution::Step, Accuracy::Exact | Accuracy::ExactForWholeWindows) => {
            let whole_range_ms = match &scan.read {
                Read::Range { range_ms, .. } if accuracy == Accuracy::ExactForWholeWindows => *range_ms,
                _ => 0,
            };
            let step_ms = if grid.n == 1 || scan.selector.shift.at.is_some() { 0 } else { grid.step_ms };
            let first_ms = scan.selector.shift.reference(grid.start_ms);
            let fits =
                |resolution_ms: &i64| [first_ms, step_ms, whole_range_ms].iter().all(|ms| ms % resolution_ms == 0);
            RESOLUTIONS_MS.into_iter().rev().find(fits).unwrap_or(0)
        }
    };
    Some(Downsampling { aggregate, resolution_ms })
}

#[cfg(test)]
mod tests;
