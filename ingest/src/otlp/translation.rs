//! Translates an `ExportMetricsServiceRequest` to series, in parts of bounded size.
//!
//! A part ends between two points. The next part resumes at that offset and skips the messages that end before it.
//! Delta points, which the store accumulates, go into separate parts after all other points.

mod points;

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{MetricType, labels::METRIC_NAME};

use points::{BucketLabels, Family};

use super::attributes;
use super::delta_id::{Identity, Occurrences};
use super::labels::{IDENTIFYING, LabelsError, PointLabels, Shared};
use super::message::{Data, Kind, Metric, Point, Temporality};
use super::names::{NameError, Namer, Suffix};
use super::series::{SampleField, put_label, put_series};
use super::settings::Settings;
use super::target_info::{self, Span, Written};
use super::units::UnitWords;
use crate::receive::WriteError;
use crate::wire::{BYTES, Reader, WireError, put_bytes, put_varint};

/// A request that is being translated.
#[derive(Clone, Debug)]
pub(super) struct Translation {
    settings: Arc<Settings>,
    body: Bytes,
    part_bytes: usize,
    state: State,
}

#[derive(Clone, Debug, Default)]
struct State {
    /// Whether only delta points remain.
    is_delta: bool,
    /// The number of delta points for the store to accumulate.
    deltas: usize,
    occurrences: Occurrences,
    /// The offset to resume from. Messages that end before it have been translated.
    from: usize,
    /// The time range so far of the resource at that offset.
    span: Span,
    targets: Written,
    /// The approximate total size of all parts so far, in bytes.
    bytes: usize,
    points: usize,
    refused: RejectedPoints,
}

/// Maximum total size of all parts of a request. Resource labels are repeated in each series, so a small request can
/// expand greatly.
const BYTES_MAX: usize = 1 << 30;
/// Maximum size of one part. A part ends only between points, and one point or resource can yield many series.
const PART_BYTES_MAX: usize = 64 << 20;
/// The estimated size of a series, excluding its labels.
const SERIES_BYTES: usize = 64;

/// The points that could not be translated to series.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RejectedPoints {
    pub(super) points: usize,
    pub(super) first: Option<String>,
    /// The name of the first metric that has such a point.
    pub(super) metric: Option<String>,
    /// Whether the request fails. It does not if the points only lack a temporality.
    pub(super) is_failure: bool,
}

/// The reason why a part ends before the end of the request.
enum Stop {
    Failed(WriteError),
    /// The part is full. The next one starts at this offset.
    Full(usize),
}

impl From<WireError> for Stop {
    fn from(error: WireError) -> Self {
        Self::Failed(error.into())
    }
}

impl Translation {
    /// Starts a translation. Each part ends once it has reached `part_bytes`, so it may be slightly larger.
    pub(super) fn new(body: Bytes, settings: Arc<Settings>, part_bytes: usize) -> Self {
        Self { settings, body, part_bytes, state: State::default() }
    }

    /// Appends the next part to `out`, and returns whether another one follows.
    pub(super) fn next(&mut self, out: &mut Vec<u8>) -> Result<bool, WriteError> {
        let Self { settings, body, part_bytes, state } = self;
        let namer = settings.namer();
        let full_at = out.len().saturating_add(*part_bytes);
        let buffers = Buffers::default();
        let mut part = Part { settings, namer, state, out, full_at, has_points: false, buffers };
        match part.request(Reader::new(body)) {
            Ok(()) if state.deltas > 0 && !state.is_delta => {
                (state.is_delta, state.from) = (true, 0);
                Ok(true)
            }
            Ok(()) => Ok(false),
            Err(Stop::Full(from)) => {
                state.from = from;
                Ok(true)
            }
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Returns whether the samples of the next part are deltas.
    pub(super) fn is_delta(&self) -> bool {
        self.state.is_delta
    }

    /// Checks that the rest of the request can be decoded. Returns the number of its deltas.
    pub(super) fn check(&self) -> Result<usize, WriteError> {
        let mut rest = self.clone();
        let mut out = Vec::new();
        // The delta points are already decoded during the first pass.
        while !rest.is_delta() && rest.next(&mut out)? {
            out.clear();
        }
        Ok(rest.state.deltas)
    }

    /// Returns the number of points so far, and the rejected points.
    pub(super) fn counts(&self) -> (usize, &RejectedPoints) {
        (self.state.points, &self.state.refused)
    }
}

/// The state for translating one part.
struct Part<'a, 't> {
    settings: &'t Settings,
    namer: Namer,
    state: &'t mut State,
    out: &'t mut Vec<u8>,
    full_at: usize,
    has_points: bool,
    buffers: Buffers<'a>,
}

/// Buffers that are reused for each point.
#[derive(Default)]
struct Buffers<'a> {
    labels: PointLabels<'a>,
    sample: SampleField,
    bounds: BucketLabels,
    content: Vec<u8>,
}

impl<'a> Part<'a, '_> {
    fn request(&mut self, mut fields: Reader<'a>) -> Result<(), Stop> {
        while let Some(resource) = fields.next_message(1)? {
            if resource.end() > self.state.from {
                self.resource(resource)?;
            }
        }
        Ok(())
    }

    /// Translates a `ResourceMetrics`.
    fn resource(&mut self, message: Reader<'a>) -> Result<(), Stop> {
        let mut fields = message;
        let mut attributes = Vec::new();
        let mut bytes = 0;
        while let Some(resource) = fields.next_message(1)? {
            attributes::read_into(resource, 1, &mut attributes, &mut bytes)?;
        }

        let identity = self.state.is_delta.then(|| Identity::default().with_attributes(&attributes)).transpose()?;
        let target = Shared::of_target(&attributes)?;
        let mut shared = target.clone();
        let promoted = shared.promote(&attributes, self.settings, &self.namer)?;
        let shared = promoted.map(|()| shared);

        let mut fields = message;
        while let Some(scope) = fields.next_message(2)? {
            if scope.end() > self.state.from {
                self.scope(scope, &shared, identity)?;
            }
        }

        if self.state.is_delta {
            return Ok(());
        }
        let span = std::mem::take(&mut self.state.span);
        self.target_info(&mut attributes, &target, span)
    }

    /// Translates a `ScopeMetrics`. Only deltas need the identity of the resource.
    fn scope(
        &mut self,
        message: Reader<'a>,
        shared: &Result<Shared, NameError>,
        resource: Option<Identity>,
    ) -> Result<(), Stop> {
        let identity = resource.map(|resource| resource.with_scope(message)).transpose()?;
        let with_scope = match shared {
            Ok(shared) if self.settings.config.promote_scope_metadata => {
                self.spend(shared.bytes())?;
                Some(self.with_scope(message, shared)?)
            }
            _ => None,
        };
        let shared = with_scope.as_ref().unwrap_or(shared);

        let mut fields = message;
        while let Some(metric) = fields.next_message(2)? {
            if metric.end() > self.state.from {
                let metric = Metric::read(metric)?;
                let name = metric.name.clone();
                let translated = self.metric(metric, shared, identity);
                if self.state.refused.first.is_some() {
                    self.state.refused.metric.get_or_insert_with(|| name.into_owned());
                }
                translated?;
            }
        }
        Ok(())
    }

    fn with_scope(&self, mut fields: Reader<'a>, shared: &Shared) -> Result<Result<Shared, NameError>, WireError> {
        let mut scope = None;
        let mut schema_url = &b""[..];
        while let Some(tag) = fields.tag()? {
            match tag.field {
                1 => {
                    tag.expect(BYTES)?;
                    scope = Some(fields.message(1)?);
                }
                3 => {
                    tag.expect(BYTES)?;
                    schema_url = fields.bytes(3)?;
                }
                _ => fields.skip(tag)?,
            }
        }
        let mut shared = shared.clone();
        Ok(shared.add_scope(scope, schema_url, &self.namer)?.map(|()| shared))
    }

    fn metric(
        &mut self,
        metric: Metric<'a>,
        shared: &Result<Shared, NameError>,
        scope: Option<Identity>,
    ) -> Result<(), Stop> {
        let Some(mut data) = metric.data else {
            let why = "as it has unsupported metric type Empty";
            return self.refuse(0, format!("could not get aggregation temporality for {} {why}", metric.name));
        };

        match (self.state.is_delta, data.temporality == Temporality::Delta && !self.settings.takes_deltas) {
            // The store accumulates the deltas, so the stored series are cumulative.
            (true, true) => data.temporality = Temporality::Cumulative,
            (true, false) => return Ok(()),
            (false, true) => {
                return self.each_point(&data, |part, _| {
                    part.state.deltas += 1;
                    Ok(())
                });
            }
            (false, false) => {}
        }

        if data.temporality == Temporality::Unspecified && !matches!(data.kind, Kind::Gauge | Kind::Summary) {
            let name = pharos_model::labels::quote(&metric.name);
            let reason = format!("invalid temporality and type combination for metric {name}");
            return self.each_point(&data, |part, _| part.skip(1, &reason));
        }

        let prepared = self.name_of(&metric, &data).and_then(|name| {
            let shared = shared.as_ref().map_err(|error| error.to_string())?;
            Ok((name, shared))
        });
        let (name, shared) = match prepared {
            Ok(prepared) => prepared,
            Err(reason) => return self.each_point(&data, |part, _| part.refuse(1, &reason)),
        };

        let unit = UnitWords::of(&metric.unit).escaped().joined();
        let metric_type = data.metric_type();
        self.spend(SERIES_BYTES + name.len() + metric.description.len())?;
        self.put_metadata(&name, metric_type, metric.description, &unit);

        if self.settings.metadata_labels {
            self.spend(shared.bytes())?;
        }
        let with_metadata = self.settings.metadata_labels.then(|| {
            let mut shared = shared.clone();
            let unit = UnitWords::of(&unit);
            let unit = if self.namer.escapes { unit.escaped() } else { unit }.joined();
            let known_type = if metric_type == MetricType::Unknown { "" } else { metric_type.as_str() };
            shared.add_metadata(known_type, &unit);
            shared
        });

        let names = ["", "_sum", "_count", "_bucket"].map(|end| {
            let mut field = Vec::new();
            put_label(&mut field, METRIC_NAME.as_bytes(), format!("{name}{end}").as_bytes());
            field
        });
        let family = Family {
            kind: data.kind,
            is_delta: data.temporality == Temporality::Delta,
            shared: with_metadata.as_ref().unwrap_or(shared),
            names,
            identity: scope.map(|scope| scope.with_bytes(metric.name.as_bytes())),
        };
        self.each_point(&data, |part, point| part.point(&family, point))
    }

    /// Returns the translated name of a metric, or the reason why the metric is rejected.
    fn name_of(&self, metric: &Metric<'_>, data: &Data<'_>) -> Result<String, String> {
        let suffix = match data.kind {
            Kind::Gauge => Suffix::Gauge,
            Kind::Sum if data.is_monotonic => Suffix::Total,
            _ => Suffix::Other,
        };
        self.namer.metric(&metric.name, &metric.unit, suffix).map_err(|error| error.to_string())
    }

    fn put_metadata(&mut self, name: &str, metric_type: MetricType, help: &[u8], unit: &str) {
        let number = match metric_type {
            MetricType::Counter => 1,
            MetricType::Gauge => 2,
            MetricType::Histogram => 3,
            MetricType::Summary => 5,
            _ => 0,
        };
        let mut entry = Vec::with_capacity(name.len() + help.len() + unit.len() + 16);
        put_varint(&mut entry, 1, number);
        put_bytes(&mut entry, 2, name.as_bytes());
        put_bytes(&mut entry, 4, help);
        put_bytes(&mut entry, 5, unit.as_bytes());
        put_bytes(self.out, 3, &entry);
    }

    /// Calls `take` for each point that has not been translated yet.
    fn each_point(
        &mut self,
        data: &Data<'a>,
        mut take: impl FnMut(&mut Self, &mut Point<'a>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let mut fields = data.points;
        let mut point = Point::default();
        while let Some(tag) = fields.tag()? {
            if tag.field != 1 {
                fields.skip(tag)?;
                continue;
            }

            tag.expect(BYTES)?;
            let message = fields.message(1)?;
            if message.end() <= self.state.from {
                continue;
            }

            // Every part gets at least one point, even if the metric's metadata alone fills it.
            if self.has_points && self.out.len() >= self.full_at {
                return Err(Stop::Full(tag.at));
            }
            self.has_points = true;

            point.read(data.kind, message)?;
            if !self.state.is_delta {
                self.state.span.add(point.time_ns);
                self.state.points += 1;
            }
            take(self, &mut point)?;
        }

        Ok(())
    }

    #[cold]
    fn refuse(&mut self, points: usize, reason: impl Display) -> Result<(), Stop> {
        self.state.refused.is_failure = true;
        self.skip(points, reason)
    }

    /// Leaves out points without failing the request.
    #[cold]
    fn skip(&mut self, points: usize, reason: impl Display) -> Result<(), Stop> {
        self.state.refused.points += points;
        self.state.refused.first.get_or_insert_with(|| reason.to_string());
        Ok(())
    }

    /// Counts `bytes` against the request's size limit. Must be called before writing or copying.
    fn spend(&mut self, bytes: usize) -> Result<(), Stop> {
        self.state.bytes = self.state.bytes.saturating_add(bytes);
        let what = "bytes after expanding its labels";
        let max = BYTES_MAX;
        if self.state.bytes > max {
            return Err(Stop::Failed(WriteError::TooMany { what, max }));
        }
        let what = "bytes after expanding its labels in one point, resource or list of metrics";
        let max = PART_BYTES_MAX;
        if self.out.len().saturating_add(bytes) > max {
            return Err(Stop::Failed(WriteError::TooMany { what, max }));
        }
        Ok(())
    }

    fn target_info(
        &mut self,
        attributes: &mut [attributes::Attribute<'a>],
        target: &Shared,
        span: Span,
    ) -> Result<(), Stop> {
        let times = span.times(self.settings.lookback);
        let has_key = |key: &&str| attributes.iter().any(|(name, _)| *name == key.as_bytes());
        let keeps_all = self.settings.config.keep_identifying_resource_attributes;
        let ignored: &[&str] = if keeps_all { &[] } else { &IDENTIFYING };
        // Without an attribute of its own, `target_info` would add nothing to the other series.
        if times.is_empty() || attributes.len() == ignored.iter().filter(|key| has_key(key)).count() {
            return Ok(());
        }

        let labels = &mut self.buffers.labels;
        match labels.build(attributes, target, &self.namer, ignored, "") {
            Ok(()) => {}
            Err(LabelsError::Name(error)) => return self.refuse(0, error),
            Err(LabelsError::Wire(error)) => return Err(error.into()),
        }
        if !target.has_target() && !labels.has("job") && !labels.has("instance") {
            return Ok(());
        }

        let bytes = times.len().saturating_mul(labels.all().len() + SERIES_BYTES);
        self.spend(bytes)?;
        self.put_metadata(target_info::NAME, MetricType::Gauge, target_info::HELP.as_bytes(), "");

        let Buffers { labels, sample, .. } = &mut self.buffers;
        let mut name = Vec::new();
        put_label(&mut name, METRIC_NAME.as_bytes(), target_info::NAME.as_bytes());
        for ts in times {
            if self.state.targets.insert(labels.all(), ts)? {
                sample.set_times(ts, 0);
                put_series(self.out, &[&name, labels.all()], sample.with_value(1.0));
            }
        }

        Ok(())
    }
}
