//! Rewrites a request from HA pairs: drops the samples of standbys, and removes the replica label.
//!
//! This happens before the series cache is consulted. Later steps therefore never see the replica label, and both
//! servers of a pair share their cache entries.

mod survey;

use pharos_append::DeltaOrigin;
use pharos_model::TimestampMs;

pub(super) use self::survey::Survey;
use self::survey::{EXEMPLARS, HISTOGRAMS, HaSeries, TIMESERIES, read_times};
use super::rejections::{HA_CLUSTER, Rejections};
use super::request::DELTA_ID;
use super::{Decode, DecodeOptions, Deduplicated, WriteError};
use crate::ha::{Settings, Treatment, Verdict};
use crate::wire::{Reader, WireError, put_bytes, put_fixed64};

/// One part of a request in remote write 1.0 encoding. Decoding it yields what is to be stored.
pub(super) struct HaPart {
    body: Vec<u8>,
    rejections: Rejections,
    is_long: bool,
    is_delta: bool,
    ts_max: TimestampMs,
    pub(super) survey: Survey,
    /// One for each sender of the survey. The caller fills it before decoding.
    pub(super) verdicts: Vec<Verdict>,
    /// Whether decoding yields only the samples that [continue](Treatment::Continue) their series, or all others.
    pub(super) yields_continuations: bool,
    pub(super) dropped: Deduplicated,
}

impl HaPart {
    /// Takes the next part of a request. Samples after `ts_max` claim no time, and are left for the decoder to reject.
    pub(super) fn read(
        request: &mut dyn Decode,
        options: DecodeOptions<'_>,
        settings: &Settings,
        now_ms: TimestampMs,
        ts_max: TimestampMs,
    ) -> Result<Self, WriteError> {
        let (is_long, is_delta) = (request.is_long(), request.is_delta());
        let (mut body, mut rejections) = (Vec::new(), Rejections::default());
        let length = request.decode(options, &mut body, &mut rejections)?.len();
        body.truncate(length);
        let survey = Survey::of(&body, options, settings, is_delta, now_ms, ts_max)?;
        Ok(Self {
            body,
            rejections,
            is_long,
            is_delta,
            ts_max,
            survey,
            verdicts: Vec::new(),
            yields_continuations: false,
            dropped: Deduplicated::default(),
        })
    }

    pub(super) fn has_continuations(&self) -> bool {
        let mut senders = self.survey.senders.iter().zip(&self.verdicts);
        senders.any(|(sender, verdict)| {
            if self.is_delta {
                matches!(verdict, Verdict::Standby)
            } else {
                verdict.may_continue(sender.sent.oldest_ms)
            }
        })
    }

    fn treatment(&self, series: &HaSeries, ts: TimestampMs) -> Treatment {
        let replica = &self.survey.senders[series.sender].replica;
        let verdict = &self.verdicts[series.sender];
        match verdict.treatment(replica, series.hash, ts, series.newest_ms) {
            _ if ts > self.ts_max => Treatment::Store,
            // Only the head can tell whether another server has counted a delta, so none is dropped here.
            Treatment::Continue if self.is_delta => Treatment::Store,
            Treatment::Drop if self.is_delta && matches!(verdict, Verdict::Standby) => Treatment::Continue,
            treatment => treatment,
        }
    }

    /// Copies the fields of a series that remain to `out`. Returns whether a sample or an exemplar is among them.
    fn filter(&mut self, series: &HaSeries, out: &mut Vec<u8>) -> Result<bool, WireError> {
        let replica = self.survey.senders[series.sender].replica.as_str();
        let (mut fields, mut has_data) = (Reader::within(&self.body, series.fields.start, series.fields.end), false);
        while let Some(tag) = fields.tag()? {
            if self.is_delta && tag.field == DELTA_ID {
                let (source, hash) = (self.verdicts[series.sender].delta_source(), fields.fixed64()?);
                let origin = DeltaOrigin { source, interval_ms: series.interval_ms };
                put_fixed64(out, DELTA_ID, if source == 0 { hash } else { origin.id(hash) });
                continue;
            }
            let ts = read_times(&mut fields, tag)?.map(|times| times.ts);
            let is_kept = match (ts, &self.verdicts[series.sender]) {
                (None, _) => tag.at != series.replica_label_at,
                (Some(ts), _) if self.yields_continuations => {
                    tag.field != EXEMPLARS && self.treatment(series, ts) == Treatment::Continue
                }
                (Some(_), Verdict::Undecided) => false,
                (Some(_), Verdict::Refused(reason)) => {
                    self.rejections.add(HA_CLUSTER, usize::from(tag.field != EXEMPLARS), || reason.clone());
                    false
                }
                (Some(ts), verdict) if tag.field == EXEMPLARS => {
                    let is_kept = verdict.keeps_exemplar(replica, ts);
                    self.dropped.exemplars += usize::from(!is_kept);
                    is_kept
                }
                (Some(ts), _) => {
                    let treatment = self.treatment(series, ts);
                    let dropped =
                        if tag.field == HISTOGRAMS { &mut self.dropped.histograms } else { &mut self.dropped.floats };
                    *dropped += usize::from(treatment == Treatment::Drop);
                    treatment == Treatment::Store
                }
            };
            has_data |= is_kept && ts.is_some();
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
        let all_series = std::mem::take(&mut self.survey.series);
        for series in &all_series {
            if !self.yields_continuations {
                buffer.extend_from_slice(&self.body[copied..series.at]);
            }
            copied = series.fields.end;
            filtered.clear();
            if self.filter(series, &mut filtered)? {
                put_bytes(buffer, TIMESERIES, &filtered);
            }
        }
        if self.yields_continuations {
            self.survey.series = all_series;
        } else {
            buffer.extend_from_slice(&self.body[copied..]);
            *rejections = std::mem::take(&mut self.rejections);
        }
        Ok(buffer)
    }

    fn is_delta(&self) -> bool {
        self.is_delta
    }
}
