//! Creates series within the limits of a record, and continues those that were [released](crate::head::release).

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::sample::STALE_NAN_BITS;
use pharos_model::{LabelSet, Periods, TimeRange, TimestampMs};

use super::{AppendPath, RecordAppender};
use crate::chunk::chunk_file::ChunkPtr;
use crate::chunk::codec::OpenChunk;
use crate::head::ended::Activity;
use crate::head::lookup::SampleValue;
use crate::head::release::Trace;
use crate::head::{Head, Series};
use crate::index::Slot;
use crate::record::{AppendRecord, AppendResponse, RejectedSample};

impl Head {
    /// Finds or creates the series of a record's fresh samples, without storing them. Only a limit counts as a rejection.
    /// A sample that gets no series because of its timestamp is judged when it is sent to be stored.
    pub(super) fn create_series(
        &mut self,
        record: &AppendRecord,
        appender: &mut RecordAppender<'_, '_>,
        mut on_created: impl FnMut(&LabelSet, u64),
    ) -> AppendResponse {
        let mut response = AppendResponse::default();
        for (at, fresh) in record.fresh.iter().enumerate() {
            let created_before = appender.counts.series_created;
            let charged_before = self.series_charged_bytes();
            let found = self.find_or_create(fresh.labels.as_bytes(), fresh.ts, appender);
            response.fresh.push(found.ok().map(|slot| self.series_at(slot)));
            if let Err(reason @ (RejectReason::SeriesLimit | RejectReason::MemoryLimit)) = found {
                response.rejected.push(RejectedSample { position: SamplePosition::Fresh(at), reason });
            }
            // A series that returns after a pause is no growth.
            if appender.counts.series_created > created_before && !self.has_released_silent(fresh.labels.as_bytes()) {
                on_created(&fresh.labels, self.series_charged_bytes() - charged_before);
            }
        }
        response
    }

    /// Finds or creates the series of a sample that came with labels. No series is created for a sample that would be
    /// rejected.
    pub(super) fn find_or_create(
        &mut self,
        labels: &[u8],
        ts: TimestampMs,
        appender: &mut RecordAppender<'_, '_>,
    ) -> Result<Slot, RejectReason> {
        if let Some(slot) = self.index.find(labels) {
            return Ok(slot);
        }

        let trace = self.releases.trace(labels);
        match appender.bounds.route(ts, newest_stored_ms(trace, appender))? {
            AppendPath::Newest => return Err(RejectReason::DuplicateTimestamp),
            AppendPath::Known => return Err(RejectReason::OutOfOrder),
            AppendPath::InOrder | AppendPath::OutOfOrder => {}
        }

        let spared = if appender.limits_active_series { self.ended_counts().markers as usize } else { 0 };
        // A series that only paused must not lose its place under the limit.
        let has_place = appender.limits_active_series && trace.is_some_and(|trace| trace.bits != STALE_NAN_BITS);
        if (!has_place && self.index.len() - spared >= appender.series_max) || !self.index.has_space_for(labels) {
            return Err(RejectReason::SeriesLimit);
        }
        if self.charged_bytes() >= appender.charged_bytes_max {
            return Err(RejectReason::MemoryLimit);
        }

        let slot = self.index.insert(labels);
        let Some(series) = appender.shared.refs.assign(self.head_number, slot) else {
            self.index.remove(slot);
            return Err(RejectReason::SeriesLimit);
        };

        let chunk = OpenChunk::EMPTY;
        let last_chunk = ChunkPtr::NONE;
        self.register_series(slot, Series { chunk, last_chunk, series, activity: Activity::Unknown });
        appender.counts.series_created += 1;

        if let Some(total) = trace.filter(|_| appender.is_delta) {
            // Deltas are added to the newest sample. This copy of it is hidden, because it may have been deleted since.
            self.push_newest(slot, total.ts, SampleValue::Float(total.bits), 0, appender.shared.files);
            self.tombstones.insert(series, Periods::from_iter([TimeRange::new(total.ts, total.ts)]));
            self.releases.end_total(total.hash);
        }
        Ok(slot)
    }

    /// Returns the newest timestamp that a series without samples had when it was released. An earlier record may have
    /// created the series.
    pub(super) fn resumed_ms(&self, slot: Slot, appender: &RecordAppender<'_, '_>) -> Option<TimestampMs> {
        if self.releases.traces.is_empty() {
            return None;
        }

        let mut labels = Vec::new();
        self.index.copy_labels(slot, &mut labels);
        newest_stored_ms(self.releases.trace(&labels), appender)
    }

    /// Returns whether `value` was the newest of a series when it was released.
    pub(super) fn was_released_with(&self, labels: &LabelSet, value: SampleValue<'_>) -> bool {
        self.releases.trace(labels.as_bytes()).is_some_and(|trace| trace.bits == value.bits())
    }
}

/// Returns the timestamp by which the samples of a released series are judged.
fn newest_stored_ms(trace: Option<Trace>, appender: &RecordAppender<'_, '_>) -> Option<TimestampMs> {
    // Deletions leave the traces of totals in place, so those say nothing about what is stored.
    trace.filter(|trace| !appender.is_delta && !trace.is_total).map(|trace| trace.ts)
}
