//! Copies some metrics from data files into a new file, with the values that a replacement gives their samples.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use pharos_model::{CounterResetHint, FloatHistogram, Matcher, TimeRange, TimestampMs};
use roaring::RoaringBitmap;
use tokio::runtime::Handle;

use crate::compact::columns_of;
use crate::datafile::{FileSummary, UploadWriter, Writer, write_objects};
use crate::object::Bucket;
use crate::read::{CancelCheck, ReadError, SampleColumns, run_blocking};
use crate::record::{NewValue, ReplaceCommand};
use crate::seal::SealError;
use crate::select::{SelectedFile, SeriesInOrder};

/// The samples that some metrics have in a time range.
#[derive(Debug)]
pub(super) struct ChangedCopy {
    /// The files in manifest order, each with its rows of other metrics.
    files: Vec<(SelectedFile, RoaringBitmap)>,
    range: TimeRange,
}

impl ChangedCopy {
    /// Returns `None` if no file has such samples.
    pub(super) async fn new(
        files: Vec<SelectedFile>,
        metrics: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<Option<Self>, ReadError> {
        let with_other_rows = move |selected: SelectedFile| {
            let index = selected.file.index();
            let own: RoaringBitmap =
                metrics.iter().flat_map(|metric| index.select(std::slice::from_ref(metric), range)).collect();
            let mut others = RoaringBitmap::new();
            others.insert_range(0..index.len() as u32);
            others -= &own;
            (!own.is_empty()).then_some((selected, others))
        };

        let files: Vec<_> = run_blocking(move || Ok(files.into_iter().filter_map(with_other_rows).collect())).await?;
        Ok((!files.is_empty()).then_some(Self { files, range }))
    }

    /// Durably writes the data file and its index. If no sample is left, creates no object and returns `None`.
    pub(super) async fn write(
        self,
        bucket: &Bucket,
        key: &str,
        command: Arc<ReplaceCommand>,
    ) -> Result<Option<FileSummary>, SealError> {
        let Self { files, range } = self;
        let source = bucket.clone();
        let runtime = Handle::current();
        let encode = move |sink: UploadWriter, caller: &CancelCheck| {
            encode(SeriesInOrder::new(source, runtime, files).within(range), &command, sink, caller)
        };
        write_objects(bucket, key, encode).await
    }
}

/// This is CPU-bound, but blocks while pages are fetched and uploaded.
fn encode(
    mut series: SeriesInOrder,
    command: &ReplaceCommand,
    sink: UploadWriter,
    caller: &CancelCheck,
) -> Result<FileSummary, SealError> {
    let mut writer = Writer::new(sink, columns_of(series.indexes()))?;
    while let Some(labels) = series.next()? {
        caller.check()?;
        let position = command.series.binary_search_by(|replaced| replaced.labels.cmp(&labels));
        let changed = position.ok().map(|at| changed(series.samples(), &command.series[at].samples));
        let samples = changed.as_ref().unwrap_or(series.samples());
        if !samples.is_empty() {
            writer.append(&labels, samples)?;
        }
    }

    let (summary, mut sink) = writer.finish()?;
    sink.flush()?;
    Ok(summary)
}

enum Value {
    Float(f64),
    Histogram(Arc<FloatHistogram>),
}

/// Returns the stored samples with their new values. They keep their start timestamps.
fn changed(stored: &SampleColumns, changes: &[(TimestampMs, NewValue)]) -> SampleColumns {
    let start_of = |starts: &[i64], at: usize| starts.get(at).copied().unwrap_or(0);
    let mut samples = BTreeMap::new();
    for (at, (ts, value)) in stored.ts.iter().zip(&stored.values).enumerate() {
        samples.insert(*ts, (Value::Float(*value), start_of(&stored.start_ts, at)));
    }
    for (at, (ts, histogram)) in stored.histogram_ts.iter().zip(&stored.histograms).enumerate() {
        samples.insert(*ts, (Value::Histogram(Arc::clone(histogram)), start_of(&stored.histogram_start_ts, at)));
    }

    for (ts, new) in changes {
        let Some((_, start_ts)) = samples.remove(ts) else { continue };
        match new {
            NewValue::Removed => {}
            NewValue::Float(bits) => _ = samples.insert(*ts, (Value::Float(f64::from_bits(*bits)), start_ts)),
            NewValue::Histogram(new) => _ = samples.insert(*ts, (Value::Histogram(Arc::new(new.to_float())), start_ts)),
        }

        // The hint of the next histogram was derived from the old value.
        if let Some((_, (Value::Histogram(next), _))) = samples.range_mut(ts.saturating_add(1)..).next()
            && next.counter_reset_hint != CounterResetHint::Gauge
        {
            Arc::make_mut(next).counter_reset_hint = CounterResetHint::Unknown;
        }
    }

    let mut columns = SampleColumns::default();
    for (ts, (value, start_ts)) in samples {
        match value {
            Value::Float(value) => {
                columns.ts.push(ts);
                columns.values.push(value);
                columns.start_ts.push(start_ts);
            }
            Value::Histogram(histogram) => {
                columns.histogram_ts.push(ts);
                columns.histograms.push(histogram);
                columns.histogram_start_ts.push(start_ts);
            }
        }
    }
    for starts in [&mut columns.start_ts, &mut columns.histogram_start_ts] {
        if starts.iter().all(|start_ts| *start_ts == 0) {
            starts.clear();
        }
    }
    columns
}
