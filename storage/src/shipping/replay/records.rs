//! Encodes the samples of scratch heads as append records that no limit applies to.

use bytes::Bytes;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{LabelSet, TenantId, TimeRange};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::present::PresentSeries;
use crate::partition::Partition;
use crate::read::{ReadError, SampleColumns};
use crate::record::{self, AppendLimits, AppendRecordBuilder, StartTimestampMode};

/// Samples are proposed one window at a time, oldest first. A block is sealed only when the head has a sample that is
/// over an hour past its end, so with windows of this width no block is sealed before it is complete.
pub(super) const WINDOW_MS: i64 = 3_600_000;

/// An encoded command.
#[derive(Debug)]
pub(super) struct Record {
    pub tenant: TenantId,
    pub command: Bytes,
    pub samples: usize,
}

/// Sends the samples and exemplars of each tenant, and then its late samples. With `live` heads, it leaves out the series
/// that they have in full, and the exemplars. Blocks, and fails if the receiver is dropped.
pub(super) fn send_all(
    heads: &Partition,
    live: Option<&Partition>,
    sender: &mpsc::Sender<Record>,
) -> Result<(), ReadError> {
    let mut samples = SampleColumns::default();
    for tenant in &heads.tenants() {
        let mut writer = RecordWriter::new(tenant, sender);
        for window in heads.occupied_blocks(tenant, WINDOW_MS, usize::MAX) {
            let selection = heads.select_block(tenant, window);
            let mut present = live.map(|live| PresentSeries::new(live.select_block(tenant, window)));
            for series in 0..selection.len() {
                selection.read(series, TimeRange::ALL, &mut samples)?;
                let labels = selection.labels(series);
                if !present.as_mut().is_some_and(|present| present.has_all(&labels, &samples)) {
                    writer.push_series(&labels, &samples)?;
                }
            }
        }

        let exemplars =
            if live.is_some() { Vec::new() } else { heads.exemplars(tenant, &[Vec::new()], TimeRange::ALL) };
        for series in exemplars {
            for exemplar in &series.exemplars {
                writer.builder.push_exemplar(&series.labels, exemplar);
                writer.send_if_full()?;
            }
        }

        writer.send()?;
        send_late(heads, writer)?;
    }
    Ok(())
}

/// Sends all late samples, because data files of their time do not imply that they were flushed.
fn send_late(heads: &Partition, mut writer: RecordWriter<'_>) -> Result<(), ReadError> {
    let tenant = writer.tenant;
    let mut samples = SampleColumns::default();
    let generations = heads.late_generations(tenant);

    // A head from an old disk may not have closed their blocks yet. A sealer before protocol version 9 would drop
    // them from the head unwritten.
    if let Some(extent) = heads.extent(tenant).filter(|_| !generations.is_empty()) {
        for command in record::close_head(tenant, extent.sealed_until_ms.max(extent.dropped_until_ms)) {
            writer.send_command(command, 0)?;
        }
    }

    for generation in generations {
        for window in heads.late_blocks(tenant, generation, WINDOW_MS) {
            let selection = heads.select_late_block(tenant, generation, window);
            for series in 0..selection.len() {
                selection.read(series, TimeRange::ALL, &mut samples)?;
                writer.push_series(&selection.labels(series), &samples)?;
            }
        }
    }
    writer.send()
}

fn builder(tenant: &TenantId) -> AppendRecordBuilder {
    let mut builder = AppendRecordBuilder::new(tenant.clone(), AppendLimits::NONE);
    builder.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
    // Samples must be stored even if they are late, or in a range that the replay has just deleted.
    builder.use_version_7_rules(true);
    builder
}

pub(super) struct RecordWriter<'a> {
    tenant: &'a TenantId,
    builder: AppendRecordBuilder,
    sender: &'a mpsc::Sender<Record>,
}

impl<'a> RecordWriter<'a> {
    pub(super) fn new(tenant: &'a TenantId, sender: &'a mpsc::Sender<Record>) -> Self {
        Self { tenant, builder: builder(tenant), sender }
    }

    /// Adds the floats and histograms of a series, merged in time order.
    pub(super) fn push_series(&mut self, labels: &LabelSet, samples: &SampleColumns) -> Result<(), ReadError> {
        let mut floats = 0;
        let mut histograms = 0;
        while floats + histograms < samples.len() {
            let float_ts = samples.ts.get(floats);
            let histogram_ts = samples.histogram_ts.get(histograms);
            let start_ts = if float_ts.is_some_and(|ts| histogram_ts.is_none_or(|other| ts < other)) {
                self.builder.push_fresh(labels, samples.ts[floats], samples.values[floats]);
                floats += 1;
                samples.start_ts.get(floats - 1)
            } else {
                let histogram = PackedHistogram::try_from(&*samples.histograms[histograms])
                    .map_err(|error| ReadError::Stopped(format!("a histogram of {labels} is invalid: {error}")))?;
                self.builder.push_fresh_histogram(labels, samples.histogram_ts[histograms], &histogram);
                histograms += 1;
                samples.histogram_start_ts.get(histograms - 1)
            };

            if let Some(&start_ts) = start_ts.filter(|start_ts| **start_ts != 0) {
                self.builder.start_fresh(start_ts);
            }
            self.send_if_full()?;
        }
        Ok(())
    }

    fn send_if_full(&mut self) -> Result<(), ReadError> {
        if self.builder.is_full() { self.send() } else { Ok(()) }
    }

    pub(super) fn send(&mut self) -> Result<(), ReadError> {
        let full = std::mem::replace(&mut self.builder, builder(self.tenant));
        if full.is_empty() {
            return Ok(());
        }
        let samples = full.fresh_len();
        self.send_command(full.finish(), samples)
    }

    fn send_command(&self, command: Bytes, samples: usize) -> Result<(), ReadError> {
        let record = Record { tenant: self.tenant.clone(), command, samples };
        pharos_blocking::wait(&Handle::current(), self.sender.send(record))
            .map_err(|_| ReadError::Stopped("the replay was cancelled".to_owned()))
    }
}
