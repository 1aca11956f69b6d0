//! Decides at which resolution the retention of a cluster keeps each time of a block.

use pharos_maintenance::import::ImportState;
use pharos_model::{BlockSpan, TimestampMs};
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::manifest::ProgressKind;

use super::plan::{GAP_MIN_MS, Plan, PlannedBlock, retention_flag};
use crate::spans::Spans;
use crate::table::time;

/// Each span of a block becomes files of its own, so a block that fills more gaps also sends what is between them.
const SPANS_MAX: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Retained<'a> {
    pub plan: &'a Plan,
    pub state: &'a ImportState,
}

impl Retained<'_> {
    /// Returns the times of which all series are kept at this resolution.
    pub(super) fn at(&self, resolution_ms: i64) -> Spans {
        let kept = self.state.kept_from;
        match RESOLUTIONS_MS.iter().position(|known_ms| *known_ms == resolution_ms) {
            None => since(kept.longest_ms.max(kept.default_ms)),
            Some(at) => since(kept.downsampled_ms[at]),
        }
    }

    /// Returns the times of which some raw samples are kept.
    fn any_raw(&self) -> Spans {
        since(self.state.kept_from.longest_ms)
    }

    /// Returns the times of which the cluster downsamples raw samples, and then keeps only the result.
    pub(super) fn only_downsampled(&self) -> Spans {
        let kept = RESOLUTIONS_MS.iter().filter(|_| self.state.kept_from.downsamples);
        kept.fold(Spans::default(), |times, resolution_ms| times.with(&self.at(*resolution_ms))).without(&self.at(0))
    }

    /// Returns the selected times that a block can be stored for, and that are not left to a coarser block.
    pub(super) fn supplied_by(&self, planned: &PlannedBlock) -> Spans {
        // Thanos makes hourly blocks only of long ones, so a 5-minute block may have to supply hourly data.
        let coarser =
            if planned.is_raw() { self.only_downsampled() } else { self.at(ProgressKind::Hourly.resolution_ms()) };
        let kept = self.at(planned.resolution_ms()).with(&coarser.without(&self.in_coarser(planned)));
        kept.within(&planned.selected.into())
    }

    /// Returns the times that are to be stored of a block. Those of a downsampled block are the whole hours that the
    /// finer blocks of its replica leave open, other than the `unreadable` ones.
    pub(super) fn wanted(&self, planned: &PlannedBlock, unreadable: &[&PlannedBlock]) -> Spans {
        if planned.is_raw() {
            return self.any_raw().within(&planned.selected.into()).with(&self.supplied_by(planned));
        }
        let supplied = self.supplied_by(planned);
        let mut finer = self.plan.finer(planned);
        finer.retain(|block| !unreadable.iter().any(|other| std::ptr::eq(*block, *other)));
        let open = finer.iter().fold(supplied.clone(), |open, block| open.without(&self.supplied_by(block)));
        let open = if open == supplied { open } else { open.at_least(GAP_MIN_MS) };
        open.widened(ProgressKind::Hourly.resolution_ms()).joined_to(SPANS_MAX).within(&planned.span().into())
    }

    /// Describes the selected samples of a block that are kept at no resolution, if there are any.
    pub(super) fn shortfall(&self, planned: &PlannedBlock) -> Option<String> {
        let kept = self.supplied_by(planned).with(&self.in_coarser(planned));
        // The finest block of a time speaks for it.
        let until = time(self.plan.finest_times(planned).without(&kept).iter().last()?.end_ms);
        let remedy = match planned.resolution_ms() {
            0 => format!(", which is {} unless retention.yml sets another: raise it", self.state.retention),
            resolution_ms => format!(": raise {} or the size limit", retention_flag(resolution_ms)),
        };
        Some(format!(
            "samples before {until} are out of the cluster's retention{remedy} and import again, or pass a later --since"
        ))
    }

    /// Returns a remark on the selected times of a block that are kept only at a lower resolution.
    pub(super) fn coarsening(&self, planned: &PlannedBlock) -> Option<String> {
        let times = self.plan.finest_times(planned).without(&self.at(planned.resolution_ms()));
        (!times.is_empty()).then(|| format!("the retention keeps only a lower resolution {times}"))
    }

    fn in_coarser(&self, planned: &PlannedBlock) -> Spans {
        let coarser = self.plan.coarser(planned).into_iter();
        coarser.fold(Spans::default(), |times, other| times.with(&self.supplied_by(other)))
    }
}

fn since(from_ms: Option<TimestampMs>) -> Spans {
    BlockSpan::new(from_ms.unwrap_or(TimestampMs::MIN), TimestampMs::MAX).into()
}
