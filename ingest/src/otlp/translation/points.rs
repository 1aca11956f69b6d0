//! Translates one point to series: a single value, or the series of a histogram or summary.

use pharos_model::number::format_f;
use pharos_model::sample::stale_nan;

use super::{Buffers, Part, SERIES_BYTES, Stop};
use crate::otlp::delta_id::Identity;
use crate::otlp::exemplars::{self, Exemplar};
use crate::otlp::histogram::{put_explicit, put_exponential};
use crate::otlp::labels::{LabelsError, Shared};
use crate::otlp::message::{Kind, Point, to_ms};
use crate::otlp::series::{put_delta_id, put_label, put_series};
use crate::wire::WireError;

/// Caches the encoded `le` labels of a histogram's buckets, because its points nearly always have the same bounds.
#[derive(Default)]
pub(super) struct BucketLabels {
    bounds: Vec<f64>,
    fields: Vec<Vec<u8>>,
}

/// The properties that all points of a metric share.
pub(super) struct Family<'s> {
    pub(super) kind: Kind,
    pub(super) is_delta: bool,
    pub(super) shared: &'s Shared,
    /// The encoded metric name labels: the plain name, and the names with the `_sum`, `_count` and `_bucket` suffixes.
    pub(super) names: [Vec<u8>; 4],
    /// The identity of the metric, if the store accumulates its points.
    pub(super) identity: Option<Identity>,
}

const WHOLE: usize = 0;
const SUM: usize = 1;
const COUNT: usize = 2;
const BUCKET: usize = 3;

impl<'a> Part<'a, '_> {
    pub(super) fn point(&mut self, family: &Family<'_>, point: &mut Point<'a>) -> Result<(), Stop> {
        let replaced = match family.kind {
            Kind::Histogram => "le",
            Kind::Summary => "quantile",
            _ => "",
        };
        let delta_id = family.identity.map(|metric| self.state.occurrences.identify(metric, point)).transpose()?;

        let labels = &mut self.buffers.labels;
        match labels.build(&mut point.attributes, family.shared, &self.namer, &[], replaced) {
            Ok(()) => {}
            Err(LabelsError::Name(error)) => return self.refuse(1, error),
            Err(LabelsError::Wire(error)) => return Err(error.into()),
        }

        let series = 3 + point.bounds.len() + point.quantiles.len();
        let bytes = series.saturating_mul(family.names[BUCKET].len() + labels.all().len() + SERIES_BYTES);
        self.spend(bytes)?;

        let Buffers { labels, sample, content, .. } = &mut self.buffers;
        sample.set_times(to_ms(point.time_ns), to_ms(point.start_ns));
        sample.set_delta_id(delta_id);
        content.clear();

        match family.kind {
            Kind::Gauge | Kind::Sum => content.extend_from_slice(sample.with_value(value(point, point.value))),
            Kind::Histogram if self.settings.config.convert_histograms_to_nhcb => {
                put_explicit(content, point, family.is_delta);
                put_delta_id(content, delta_id);
            }
            Kind::ExponentialHistogram => {
                if let Err(error) = put_exponential(content, point, family.is_delta) {
                    return self.refuse(1, error);
                }
                put_delta_id(content, delta_id);
            }
            Kind::Histogram => return Ok(self.classic_histogram(family, point)?),
            Kind::Summary => {
                self.summary(family, point);
                return Ok(());
            }
        }

        if family.kind != Kind::Gauge && !point.exemplars.is_empty() {
            content.extend(exemplars::fields(&exemplars::read(&point.exemplars)?));
        }
        put_series(self.out, &[&family.names[WHOLE], labels.all()], content);
        Ok(())
    }

    fn summary(&mut self, family: &Family<'_>, point: &Point<'_>) {
        let Buffers { labels, sample, .. } = &mut self.buffers;
        for (name, number) in [(SUM, point.sum.unwrap_or_default()), (COUNT, point.count as f64)] {
            put_series(self.out, &[&family.names[name], labels.all()], sample.with_value(value(point, number)));
        }
        for (quantile, number) in &point.quantiles {
            let mut label = Vec::new();
            put_label(&mut label, b"quantile", format_f(*quantile).as_bytes());
            let sample = sample.with_value(value(point, *number));
            put_series(self.out, &[&family.names[WHOLE], labels.common(), &label], sample);
        }
    }

    fn classic_histogram(&mut self, family: &Family<'_>, point: &Point<'_>) -> Result<(), WireError> {
        let Buffers { labels, sample, bounds, content } = &mut self.buffers;
        let exemplars = if point.exemplars.is_empty() { Vec::new() } else { exemplars::read(&point.exemplars)? };
        let mut exemplars = &exemplars[..];

        if let Some(sum) = point.sum {
            put_series(self.out, &[&family.names[SUM], labels.all()], sample.with_value(value(point, sum)));
        }
        let count = value(point, point.count as f64);
        put_series(self.out, &[&family.names[COUNT], labels.all()], sample.with_value(count));

        bounds.set(&point.bounds);
        let mut put_bucket = |le: &[u8], count: f64, exemplars: &[Exemplar]| {
            content.clear();
            content.extend_from_slice(sample.with_value(count));
            if !exemplars.is_empty() {
                content.extend(exemplars::fields(exemplars));
            }
            put_series(self.out, &[&family.names[BUCKET], labels.common(), le], content);
        };

        let mut total = 0u64;
        for ((bound, le), in_bucket) in point.bounds.iter().zip(&bounds.fields).zip(&point.counts) {
            total = total.wrapping_add(*in_bucket);
            // The `+Inf` bucket is written from the count, below.
            if *bound == f64::INFINITY {
                continue;
            }
            let own = exemplars.iter().position(|exemplar| exemplar.value > *bound).unwrap_or(exemplars.len());
            put_bucket(le, value(point, total as f64), &exemplars[..own]);
            exemplars = &exemplars[own..];
        }

        let mut infinite = Vec::new();
        put_label(&mut infinite, b"le", b"+Inf");
        put_bucket(&infinite, count, exemplars);
        Ok(())
    }
}

/// Returns `value`, or a staleness marker if the point marks the end of its series.
fn value(point: &Point<'_>, value: f64) -> f64 {
    if point.is_marker() { stale_nan() } else { value }
}

impl BucketLabels {
    fn set(&mut self, bounds: &[f64]) {
        if self.bounds == bounds {
            return;
        }
        self.bounds = bounds.to_vec();
        self.fields = bounds
            .iter()
            .map(|bound| {
                let mut field = Vec::new();
                put_label(&mut field, b"le", format_f(*bound).as_bytes());
                field
            })
            .collect();
    }
}
