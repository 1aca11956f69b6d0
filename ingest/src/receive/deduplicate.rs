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
use super::{Decode, DecodeOptions, Skipped, WriteError, labels};
use crate::ha::{Settings, Treatment, Verdict};
use crate::wire::{Reader, WireError, put_bytes, put_fixed64};

/// One part of a request in remote write 1.0 encoding. Decoding it yields what is to be stored.
pub(super) struct HaPart {
    body: Vec<u8>,
    rejections: Rejections,
    is_long: bool,
    is_delta: bool,
    has_detached_metadata: bool,
    has_more: bool,
    ts_max: TimestampMs,
    pub(super) survey: Survey,
    /// One for each sender of the survey. The caller fills it before decoding.
    pub(super) verdicts: Vec<Verdict>,
    pub(super) pass: Pass,
    pub(super) dropped: Skipped,
}

/// The samples that decoding a part yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// The store counts none of these, and only reports whether it has counted their copies.
    StandbyDeltas,
    /// The samples that [continue](Treatment::Continue) their series.
    Continuations,
    /// All others that are not dropped. This pass must be the last one.
    Rest,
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
        let is_long = request.is_long();
        let is_delta = request.is_delta();
        let mut body = Vec::new();
        let mut rejections = Rejections::default();
        let length = request.decode(options, &mut body, &mut rejections)?.len();
        body.truncate(length);
        let survey = Survey::of(&body, options, settings, is_delta, now_ms, ts_max)?;

        Ok(Self {
            body,
            rejections,
            is_long,
            is_delta,
            has_detached_metadata: request.has_detached_metadata(),
            has_more: request.has_more(),
            ts_max,
            survey,
            verdicts: Vec::new(),
            pass: Pass::Rest,
            dropped: Skipped::default(),
        })
    }

    pub(super) fn has_standby_deltas(&self) -> bool {
        self.is_delta && self.verdicts.iter().any(|verdict| matches!(verdict, Verdict::Standby))
    }

    pub(super) fn has_continuations(&self) -> bool {
        let mut senders = self.survey.senders.iter().zip(&self.verdicts);
        !self.is_delta && senders.any(|(sender, verdict)| verdict.may_continue(sender.sent.oldest_ms))
    }

    /// Returns the pass that yields a sample, or `None` if the sample is dropped.
    fn pass_of(&self, series: &HaSeries, ts: TimestampMs) -> Option<Pass> {
        if ts > self.ts_max {
            return Some(Pass::Rest);
        }
        let verdict = &self.verdicts[series.sender];
        // Only the head can tell whether another server has counted a delta.
        if self.is_delta && matches!(verdict, Verdict::Standby) {
            return Some(Pass::StandbyDeltas);
        }
        match verdict.treatment(series.hash, ts, series.newest_ms) {
            Treatment::Continue if !self.is_delta => Some(Pass::Continuations),
            Treatment::Continue | Treatment::Store => Some(Pass::Rest),
            Treatment::Drop => None,
        }
    }

    /// Copies the fields of a series that remain to `out`. Returns whether a sample or an exemplar is among them.
    fn filter(&mut self, series: &HaSeries, out: &mut Vec<u8>) -> Result<bool, WireError> {
        let mut fields = Reader::within(&self.body, series.fields.start, series.fields.end);
        let mut has_data = false;
        while let Some(tag) = fields.tag()? {
            if self.is_delta && tag.field == DELTA_ID {
                let source = self.verdicts[series.sender].delta_source();
                let hash = fields.fixed64()?;
                let origin = DeltaOrigin { source, interval_ms: series.interval_ms };
                put_fixed64(out, DELTA_ID, if source == 0 { hash } else { origin.id(hash) });
                continue;
            }

            let ts = read_times(&mut fields, tag)?.map(|times| times.ts);
            let is_kept = match (ts, &self.verdicts[series.sender]) {
                (None, _) => tag.at != series.replica_label_at,
                (Some(ts), _) if self.pass != Pass::Rest => {
                    tag.field != EXEMPLARS && self.pass_of(series, ts) == Some(self.pass)
                }
                (Some(_), Verdict::Undecided) => false,
                (Some(_), Verdict::Refused(reason)) => {
                    let name = || labels::series_name(&self.body[series.fields.clone()]);
                    self.rejections.add(HA_CLUSTER, usize::from(tag.field != EXEMPLARS), || reason.clone(), name);
                    false
                }
                (Some(_), verdict) if tag.field == EXEMPLARS => {
                    let is_kept = matches!(verdict, Verdict::Elected { .. });
                    self.dropped.exemplars += usize::from(!is_kept);
                    is_kept
                }
                (Some(ts), _) => {
                    let pass = self.pass_of(series, ts);
                    let dropped =
                        if tag.field == HISTOGRAMS { &mut self.dropped.histograms } else { &mut self.dropped.floats };
                    *dropped += usize::from(pass.is_none());
                    pass == Some(Pass::Rest)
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

        let mut copied = 0;
        let mut filtered = Vec::new();
        let all_series = std::mem::take(&mut self.survey.series);
        for series in &all_series {
            if self.pass == Pass::Rest {
                buffer.extend_from_slice(&self.body[copied..series.at]);
            }
            copied = series.fields.end;
            filtered.clear();
            if self.filter(series, &mut filtered)? {
                put_bytes(buffer, TIMESERIES, &filtered);
            }
        }

        if self.pass == Pass::Rest {
            buffer.extend_from_slice(&self.body[copied..]);
            *rejections = std::mem::take(&mut self.rejections);
        } else {
            self.survey.series = all_series;
        }
        Ok(buffer)
    }

    fn is_delta(&self) -> bool {
        self.is_delta
    }

    fn has_detached_metadata(&self) -> bool {
        self.has_detached_metadata
    }

    fn has_more(&self) -> bool {
        self.has_more
    }
}
