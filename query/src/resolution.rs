//! Which data files a query reads: those with all samples, or their downsampled copies. See [`accuracy`] for what functions make of these.

pub mod accuracy;

use std::str::FromStr;

use pharos_model::duration;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::select::{Aggregate, Downsampling};

use self::accuracy::{Accuracy, accuracy_of};
use crate::functions::Grid;
use crate::plan::{Read, Scan};

/// Samples of a copy that each step has at least, and each range, where [`Resolution::Step`] reads it.
const SAMPLES_PER_STEP_MIN: i64 = 2;
const SAMPLES_PER_RANGE_MIN: i64 = 5;
/// By how much a range may be longer than whole windows, where their ends are read: Grafana's `$__rate_interval` is a step and a scrape interval.
const TAIL_MS_MAX: i64 = 60_000;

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

/// What a scan makes of downsampled samples; `None` where it needs all of them. `start_timestamps` says whether it looks at those.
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
        (Resolution::UpTo(resolution_ms), _) => Some(resolution_ms),
        (Resolution::Step, Accuracy::Near | Accuracy::ExactByEnds) => {
            let of_step_ms = if grid.n == 1 { i64::MAX } else { grid.step_ms / SAMPLES_PER_STEP_MIN };
            coarsest_within(of_step_ms.min(range_ms / SAMPLES_PER_RANGE_MIN))
        }
        (Resolution::Auto | Resolution::Step, _) => None,
    };
    let at = |resolution_ms| Downsampling { aggregate, resolution_ms };
    let exact = |resolution_ms: i64| match accuracy {
        Accuracy::Exact => Some(at(resolution_ms)),
        Accuracy::ExactForWholeWindows => (range_ms % resolution_ms == 0).then(|| at(resolution_ms)),
        Accuracy::ExactByEnds => {
            let tail_ms = range_ms % resolution_ms;
            let fits = range_ms >= resolution_ms && tail_ms <= TAIL_MS_MAX && !start_timestamps;
            let aggregate = Aggregate::Ends { tail_secs: tail_ms.unsigned_abs().div_ceil(1_000) as u8 };
            fits.then_some(Downsampling { aggregate, resolution_ms })
        }
        Accuracy::Near => None,
    };
    Some(near_ms.map(at).or_else(|| aligned(scan, grid).find_map(exact)).unwrap_or(at(0)))
}

/// The resolutions, coarsest first, of which a window ends at each time that a scan looks at.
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
