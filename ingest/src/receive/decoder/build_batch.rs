//! The last pass over a request, which builds the batch. Known series are appended by handle and the others by labels.

use std::ops::Range;

use pharos_append::{FreshSample, KnownSample, RejectReason, SeriesExemplar, SeriesHandle};
use pharos_config::label_limits::LabelLimits;
use pharos_model::{Exemplar, LabelSet, Sample, TimestampMs};

use super::super::WriteError;
use super::super::labels::{self, LabelsError};
use super::super::rejections::LABEL_LIMIT;
use super::super::request::{RequestField, RequestReader, Series};
use super::{Decoded, Origin, Scratch, series_at};
use crate::receive::memory::Meter;
use crate::wire::WireError;

/// Labels that are not cached are copied into the batch, into its records and into their Raft entries.
const LABEL_COPIES: usize = 3;
/// The estimated additional memory of a sample that is sent with its labels, including its part of the response.
const FRESH_SAMPLE_BYTES: usize = 96;

/// No clock is more than 100 years behind, so a timestamp that is further ahead is not in milliseconds.
const CLOCK_BEHIND_MAX_MS: i64 = 100 * 365 * 86_400_000;

/// The state of the last pass.
pub(super) struct BatchBuilder<'b> {
    pub(super) body: &'b [u8],
    pub(super) limits: &'b LabelLimits,
    pub(super) ts_max: TimestampMs,
    pub(super) scratch: &'b Scratch,
    pub(super) decoded: Decoded,
}

impl BatchBuilder<'_> {
    pub(super) fn build(mut self) -> Result<Decoded, WriteError> {
        let mut from = 0;
        let mut meter = self.scratch.memory.meter();
        let has_only_floats = self.scratch.histograms.len() == 0 && self.scratch.start_timestamps.is_empty();
        for (at, (position, handle)) in self.scratch.series.iter().zip(&self.scratch.handles).enumerate() {
            let samples = from..position.samples_end;
            from = position.samples_end;
            match handle {
                Some(handle) if !position.has_exemplars && has_only_floats => {
                    self.known::<false>(at as u32, *handle, samples)?;
                }
                Some(handle) if !position.has_exemplars => self.known::<true>(at as u32, *handle, samples)?,
                _ if samples.is_empty() && !position.has_exemplars => {}
                _ => self.with_labels(at as u32, *handle, samples, &mut meter)?,
            }
        }
        Ok(self.decoded)
    }

    /// Adds a cached series. `HAS_EXTRAS` may be false if the request has no histograms and no start timestamps.
    #[inline(always)]
    fn known<const HAS_EXTRAS: bool>(
        &mut self,
        series: u32,
        handle: SeriesHandle,
        samples: Range<u32>,
    ) -> Result<(), WireError> {
        for sample in samples {
            let Sample { ts, value } = self.scratch.samples[sample as usize];
            if ts > self.ts_max {
                self.refuse_ahead(Origin { series, sample })?;
                continue;
            }

            let batch = &mut self.decoded.batch;
            if HAS_EXTRAS {
                let at = batch.known.len();
                batch
                    .histograms
                    .known
                    .extend(self.scratch.histograms.at(sample).map(|histogram| (at, histogram.clone())));
                batch.start_timestamps.known.extend(self.scratch.start_at(sample).map(|start| (at, start)));
            }
            batch.known.push(KnownSample { series: handle, ts, value });
            self.decoded.sent.known.push(Origin { series, sample });
        }

        Ok(())
    }

    /// Adds a series whose labels must be parsed, because it is not cached or has exemplars.
    fn with_labels(
        &mut self,
        at: u32,
        handle: Option<SeriesHandle>,
        samples: Range<u32>,
        meter: &mut Meter,
    ) -> Result<(), WriteError> {
        let mut walker = RequestReader::series_at(self.body, self.scratch.series[at as usize].at as usize);
        let Some(RequestField::Series(series)) = walker.next()? else {
            unreachable!("the first pass found a series here")
        };
        meter.add(LABEL_COPIES * series.labels.len() + FRESH_SAMPLE_BYTES * samples.len())?;
        let name = || labels::series_name(series.labels);
        let labels = match labels::of_series(series.labels, self.limits) {
            Ok(labels) => labels,
            Err(LabelsError::Wire(error)) => return Err(error.into()),
            Err(LabelsError::Series(error)) => {
                self.decoded.rejections.histograms += self.scratch.histograms.count_in(samples.clone());
                self.decoded.rejections.add_series(&error, samples.len(), name);
                return Ok(());
            }
        };
        if let Err(reason) = self.scratch.label_limits.check(&labels) {
            self.decoded.rejections.histograms += self.scratch.histograms.count_in(samples.clone());
            self.decoded.rejections.add(LABEL_LIMIT, samples.len(), || format!("{reason}: series {}", name()), name);
            return Ok(());
        }

        self.exemplars(&series, &labels)?;
        match handle {
            Some(handle) => Ok(self.known::<true>(at, handle, samples)?),
            None => Ok(self.fresh(at, &labels, samples)?),
        }
    }

    fn fresh(&mut self, series: u32, labels: &LabelSet, samples: Range<u32>) -> Result<(), WireError> {
        self.decoded.fresh_series += 1;
        for at in samples {
            let origin = Origin { series, sample: at };
            let sample = self.scratch.samples[at as usize];
            if sample.ts > self.ts_max {
                self.refuse_ahead(origin)?;
                continue;
            }
            let batch = &mut self.decoded.batch;
            let histogram = self.scratch.histograms.at(at).cloned();
            batch.histograms.fresh.extend(histogram.map(|histogram| (batch.fresh.len(), histogram)));
            batch.start_timestamps.fresh.extend(self.scratch.start_at(at).map(|start| (batch.fresh.len(), start)));
            batch.fresh.push(FreshSample { labels: labels.clone(), sample });
            self.decoded.sent.fresh.push(origin);
        }
        Ok(())
    }

    /// Adds a series' exemplars. They are best effort: as in Prometheus, one with invalid labels is skipped without
    /// failing the request.
    fn exemplars(&mut self, series: &Series<'_>, labels: &LabelSet) -> Result<(), WriteError> {
        for exemplar in series.exemplars()? {
            match labels::of_exemplar(exemplar.labels) {
                Ok(own) => self.decoded.batch.exemplars.push(SeriesExemplar {
                    series: labels.clone(),
                    exemplar: Exemplar { labels: own, value: exemplar.value, ts: exemplar.ts },
                }),
                Err(LabelsError::Series(_)) => {}
                Err(LabelsError::Wire(error)) => return Err(error.into()),
            }
        }
        Ok(())
    }

    #[cold]
    fn refuse_ahead(&mut self, origin: Origin) -> Result<(), WireError> {
        let body = self.body;
        let at = self.scratch.series[origin.series as usize].at;
        let sample = self.scratch.samples[origin.sample as usize];
        self.decoded.rejections.histograms += usize::from(self.scratch.histograms.at(origin.sample).is_some());
        let label_fields = || series_at(body, at, |series| series.labels.to_vec());
        let is_plausible = sample.ts.saturating_sub(self.ts_max) <= CLOCK_BEHIND_MAX_MS;
        let rejection = if is_plausible { RejectReason::TooFarAhead } else { RejectReason::OutOfBounds };
        self.decoded.rejections.add_one(rejection, sample, label_fields)
    }
}
