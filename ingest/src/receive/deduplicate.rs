//! Rewrites a request from HA pairs: drops the samples that their sender does not own, and removes the replica label.
//!
//! This happens before the series cache is consulted. Later steps therefore never see the replica label, and both
//! servers of a pair share their cache entries.

mod survey;

use std::sync::Arc;

use pharos_model::TimestampMs;

pub(super) use self::survey::Survey;
use self::survey::{EXEMPLARS, HISTOGRAMS, HaSeries, TIMESERIES, read_timestamp};
use super::rejections::{HA_CLUSTER, Rejections};
use super::{Decode, DecodeOptions, Deduplicated, WriteError};
use crate::ha::{Pair, Settings};
use crate::wire::{Reader, WireError, put_bytes};

/// One part of a request in remote write 1.0 encoding. Decoding it yields what is to be stored.
pub(super) struct HaPart {
    body: Vec<u8>,
    rejections: Rejections,
    is_long: bool,
    is_delta: bool,
    ts_max: TimestampMs,
    pub(super) survey: Survey,
    /// For each sender of the survey, its pair or the reason why it is refused. The caller fills it before decoding.
    pub(super) pairs: Vec<Result<Arc<Pair>, String>>,
    pub(super) dropped: Deduplicated,
}

impl HaPart {
    /// Takes the next part of a request. Samples after `ts_max` claim no time, and are left for the decoder to reject.
    pub(super) fn read(
        request: &mut dyn Decode,
        options: DecodeOptions<'_>,
        settings: &Settings,
        ts_max: TimestampMs,
    ) -> Result<Self, WriteError> {
        let (is_long, is_delta) = (request.is_long(), request.is_delta());
        let (mut body, mut rejections) = (Vec::new(), Rejections::default());
        let length = request.decode(options, &mut body, &mut rejections)?.len();
        body.truncate(length);
        let survey = Survey::of(&body, options, settings, ts_max)?;
        Ok(Self {
            body,
            rejections,
            is_long,
            is_delta,
            ts_max,
            survey,
            pairs: Vec::new(),
            dropped: Deduplicated::default(),
        })
    }

    /// Copies the fields of a series that remain to `out`. Returns whether a sample or an exemplar is among them.
    fn filter(&mut self, series: &HaSeries, out: &mut Vec<u8>) -> Result<bool, WireError> {
        let replica = self.survey.senders[series.sender].replica.as_str();
        let (mut fields, mut has_data) = (Reader::within(&self.body, series.fields.start, series.fields.end), false);
        while let Some(tag) = fields.tag()? {
            let is_kept = match (read_timestamp(&mut fields, tag)?, &self.pairs[series.sender]) {
                (None, _) => tag.at != series.replica_label_at,
                (Some(_), Err(reason)) => {
                    self.rejections.add(HA_CLUSTER, usize::from(tag.field != EXEMPLARS), || reason.clone());
                    false
                }
                (Some(ts), Ok(pair)) => {
                    let is_kept = match tag.field {
                        // An exemplar has the time of the target's clock, which may be beyond all slices.
                        EXEMPLARS => pair.is_owner(replica, ts.min(pair.current.until_ms)),
                        _ => ts > self.ts_max || pair.is_owner(replica, ts),
                    };
                    match tag.field {
                        _ if is_kept => has_data = true,
                        EXEMPLARS => self.dropped.exemplars += 1,
                        HISTOGRAMS => self.dropped.histograms += 1,
                        _ => self.dropped.floats += 1,
                    }
                    is_kept
                }
            };
            if is_kept {
                out.extend_from_slice(fields.slice(tag.at, fields.position()));
            }
        }
        Ok(has_data)
    }
}

impl Decode for HaPart {
    fn is_long(&self) -> bool {
        self.is_long
    }

    fn decode<'b>(
        &mut self,
        options: DecodeOptions<'_>,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        options.memory.meter().add(self.body.len())?;
        buffer.clear();
        buffer.reserve(self.body.len());
        let (mut copied, mut filtered) = (0, Vec::new());
        for series in std::mem::take(&mut self.survey.series) {
            buffer.extend_from_slice(&self.body[copied..series.at]);
            copied = series.fields.end;
            filtered.clear();
            if self.filter(&series, &mut filtered)? {
                put_bytes(buffer, TIMESERIES, &filtered);
            }
        }
        buffer.extend_from_slice(&self.body[copied..]);
        *rejections = std::mem::take(&mut self.rejections);
        Ok(buffer)
    }

    fn is_delta(&self) -> bool {
        self.is_delta
    }
}
