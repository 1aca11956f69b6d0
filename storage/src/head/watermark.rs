//! Reports samples that are accepted behind a watermark, which a reader that consumes the head in time order has
//! already passed. That reader also gets the accepted exemplars, because their timestamps do not say when they arrived.

use pharos_model::{Exemplar, LabelSet, TimestampMs};

use super::Head;
use crate::index::Slot;
use crate::record::SeriesExemplar;

/// The watermark, and the samples at or before it that the current record has added.
#[derive(Debug)]
pub(super) struct Watermark {
    until_ms: TimestampMs,
    behind: Vec<(Slot, TimestampMs)>,
    exemplars: Vec<(LabelSet, Exemplar, TimestampMs)>,
}

impl Default for Watermark {
    /// Returns a watermark that records nothing, because no sample has the minimum timestamp.
    fn default() -> Self {
        Self { until_ms: TimestampMs::MIN, behind: Vec::new(), exemplars: Vec::new() }
    }
}

impl Watermark {
    #[inline]
    pub(super) fn note(&mut self, slot: Slot, ts: TimestampMs) {
        if ts <= self.until_ms {
            self.behind.push((slot, ts));
        }
    }

    pub(super) fn note_exemplar(&mut self, accepted: &SeriesExemplar, newest_ms: TimestampMs) {
        if self.until_ms != TimestampMs::MIN {
            self.exemplars.push((accepted.series.clone(), accepted.exemplar.clone(), newest_ms));
        }
    }
}

impl Head {
    /// Starts recording the samples at or before `until_ms` that the next record adds.
    pub(crate) fn set_watermark(&mut self, until_ms: TimestampMs) {
        self.watermark.until_ms = until_ms;
    }

    pub(crate) fn watermark_ms(&self) -> TimestampMs {
        self.watermark.until_ms
    }

    pub(crate) fn take_noted_exemplars(&mut self) -> Vec<(LabelSet, Exemplar, TimestampMs)> {
        std::mem::take(&mut self.watermark.exemplars)
    }

    /// Returns the canonical labels and timestamps of the recorded samples in insertion order, and stops recording.
    pub(crate) fn take_behind_watermark(&mut self) -> Vec<(Vec<u8>, TimestampMs)> {
        let Watermark { behind, .. } = std::mem::take(&mut self.watermark);
        let with_labels = |(slot, ts)| {
            let mut labels = Vec::new();
            self.index.copy_labels(slot, &mut labels);
            (labels, ts)
        };
        behind.into_iter().map(with_labels).collect()
    }
}
