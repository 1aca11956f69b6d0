//! Loading of a script's samples into memory.

use hashbrown::HashMap;
use pharos_model::histogram::classic::{ClassicError, ClassicHistogram, ClassicPart};
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::number::parse_float_checked;
use pharos_model::{LabelSet, TimestampMs};
use pharos_promql::script::{Load, LoadedSeries};
use pharos_promql::series::SequenceValue;

use crate::memory_source::{MemorySample, MemorySource};
use crate::value::Point;

/// Adds the samples of a `load` command, with the first value at the epoch. Fails if classic series that are to be
/// loaded as native histograms do not form a valid histogram.
pub(super) fn load(load: &Load, source: &MemorySource) -> Result<(), ClassicError> {
    for series in &load.series {
        source.append_points(&series.labels, samples(load, series));
    }
    if load.with_nhcb {
        load_native(load, source)?;
    }
    Ok(())
}

fn samples<'a>(load: &'a Load, series: &'a LoadedSeries) -> impl Iterator<Item = MemorySample> + 'a {
    series.values.iter().enumerate().filter_map(|(i, value)| {
        let point = match value {
            SequenceValue::Float(value) => Point::Float(*value),
            SequenceValue::Histogram { histogram, .. } => Point::from(std::sync::Arc::clone(histogram)),
            SequenceValue::Omitted => return None,
        };
        let ts = i as i64 * load.step_ms;
        let start_ts = series.start_offsets_ms.get(i).copied().flatten().map_or(0, |offset| ts + offset);
        Some(MemorySample { ts, start_ts, point })
    })
}

/// The classic histograms being collected for conversion to native histograms with custom buckets.
type Native = HashMap<LabelSet, std::collections::BTreeMap<TimestampMs, ClassicHistogram>>;

/// Adds the native histograms that correspond to the classic series of a `load` command.
fn load_native(load: &Load, source: &MemorySource) -> Result<(), ClassicError> {
    let mut native = Native::new();
    for series in &load.series {
        collect(load, series, &mut native);
    }
    for (labels, by_time) in native {
        let mut samples = Vec::with_capacity(by_time.len());
        for (ts, classic) in by_time {
            samples.push(MemorySample { ts, start_ts: 0, point: classic.to_native()?.into() });
        }
        source.append_points(&labels, samples);
    }
    Ok(())
}

fn collect(load: &Load, series: &LoadedSeries, native: &mut Native) {
    let Some((part, name)) = series.labels.metric_name().and_then(ClassicPart::of_name) else { return };
    let bound = parse_float_checked(series.labels.get_or_empty(BUCKET_LABEL)).ok().filter(|bound| !bound.is_nan());
    if part == ClassicPart::Bucket && bound.is_none() {
        return;
    }

    let mut labels = series.labels.to_builder();
    labels.set(METRIC_NAME, name).remove(BUCKET_LABEL);
    let by_time = native.entry(labels.build()).or_default();

    for sample in samples(load, series) {
        let Point::Float(value) = sample.point else { continue };
        let classic = by_time.entry(sample.ts).or_default();
        // The histogram remembers the first error and returns it on conversion.
        let _ = match (part, bound) {
            (ClassicPart::Bucket, bound) => classic.set_bucket(bound.expect("looked at above"), value),
            (ClassicPart::Sum, _) => classic.set_sum(value),
            (ClassicPart::Count, _) => classic.set_count(value),
        };
    }
}
