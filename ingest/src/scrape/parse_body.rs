//! Parses a scraped body against the target's cached series. This is pure computation, without a clock or a store.
//!
//! A line of a known series costs only a hash and parsing a number. Only for the other lines are labels parsed, merged
//! with the target's labels and relabelled.

mod families;
mod labels;
mod synthesis;

use std::collections::HashSet;

use parking_lot::Mutex;
use pharos_append::{BatchHistograms, BatchStartTimestamps, FreshSample, KnownSample, SeriesExemplar, SeriesHandle};
use pharos_config::ScrapeConfig;
use pharos_config::label_limits::LabelLimitError;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{Exemplar, FloatHistogram, LabelSet, Sample as Point, TimestampMs};

use super::histogram_limits::HistogramLimits;
use super::metadata::MetadataCache;
use super::target::Target;
use super::{AHEAD_MAX, ScrapeError, ScrapeFeatures};
use crate::drop_rules::TenantDrops;
use crate::exposition::cache::{CachedSeries, LineCache, Lookup, Slot};
use crate::exposition::negotiation::Format;
use crate::exposition::{Event, Histogram, Parser, Sample, Unconverted};
use families::{Declaration, FamilyTracker};
use labels::Relabelled;

/// The job settings that turn exposed lines into samples.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampleRules<'a> {
    pub(super) target: &'a Target,
    pub(super) config: &'a ScrapeConfig,
    pub(super) features: ScrapeFeatures,
    pub(super) drops: Option<&'a TenantDrops>,
}

/// The contents of a body. `known` is parallel to `slots`, and `fresh` to `fresh_slots`.
#[derive(Debug, Default)]
pub(super) struct ParsedBody {
    pub(super) known: Vec<KnownSample>,
    pub(super) slots: Vec<Slot>,
    pub(super) fresh: Vec<FreshSample>,
    pub(super) fresh_slots: Vec<Slot>,
    pub(super) exemplars: Vec<SeriesExemplar>,
    pub(super) histograms: BatchHistograms,
    pub(super) start_timestamps: BatchStartTimestamps,
    /// The number of samples in the body.
    pub(super) scraped: usize,
    /// The number of samples that relabelling kept.
    pub(super) kept: usize,
    /// The number of samples dropped for being too far in the future.
    pub(super) ahead: usize,
    /// The number of samples dropped because they have no explicit timestamp and their series appeared earlier in the
    /// body.
    pub(super) repeated: usize,
    /// The number of samples dropped because their labels exceed the store's limits, and the error for the first of
    /// them.
    pub(super) too_large: usize,
    pub(super) first_too_large: Option<LabelLimitError>,
    pub(super) unconverted: Unconverted,
    /// The number of exemplars dropped because their labels are invalid.
    pub(super) exemplars_refused: usize,
    /// The number of series that the target had not exposed before.
    pub(super) added: usize,
}

/// The series of a line that relabelling kept.
enum Series {
    Known { handle: SeriesHandle, slot: Slot },
    Fresh { labels: LabelSet, slot: Slot, is_new: bool },
}

/// The data that is stored for a line, apart from its series.
struct Value {
    point: Point,
    start: Option<TimestampMs>,
    /// If set, the histogram replaces the point's float value.
    histogram: Option<PackedHistogram>,
}

/// What the store did when it was asked to create the series of a fresh sample.
#[derive(Clone, Copy, Debug)]
pub(super) enum Creation {
    Created(SeriesHandle),
    Refused,
    /// The store decides when it gets the sample with its labels.
    Undecided,
}

impl ParsedBody {
    /// Makes the fresh samples whose series were created known ones, and removes those that were refused.
    pub(super) fn resolve(&mut self, creations: &[Creation]) {
        let samples = std::mem::take(&mut self.fresh).into_iter().zip(std::mem::take(&mut self.fresh_slots));
        let mut histograms = std::mem::take(&mut self.histograms.fresh).into_iter().peekable();
        let mut starts = std::mem::take(&mut self.start_timestamps.fresh).into_iter().peekable();
        for (position, ((fresh, slot), creation)) in samples.zip(creations).enumerate() {
            let histogram = histograms.next_if(|(at, _)| *at == position).map(|(_, histogram)| histogram);
            let start = starts.next_if(|(at, _)| *at == position).map(|(_, start)| start);
            let series = match *creation {
                Creation::Created(handle) => Series::Known { handle, slot },
                Creation::Undecided => Series::Fresh { labels: fresh.labels, slot, is_new: false },
                Creation::Refused => continue,
            };
            self.push(series, Value { point: fresh.sample, start, histogram });
        }
    }

    fn push(&mut self, series: Series, Value { point, start, histogram }: Value) {
        match series {
            Series::Known { handle, slot } => {
                self.start_timestamps.known.extend(start.map(|start| (self.known.len(), start)));
                self.histograms.known.extend(histogram.map(|histogram| (self.known.len(), histogram)));
                self.known.push(KnownSample { series: handle, ts: point.ts, value: point.value });
                self.slots.push(slot);
            }
            Series::Fresh { labels, slot, is_new } => {
                self.added += usize::from(is_new);
                self.start_timestamps.fresh.extend(start.map(|start| (self.fresh.len(), start)));
                self.histograms.fresh.extend(histogram.map(|histogram| (self.fresh.len(), histogram)));
                self.fresh.push(FreshSample { labels, sample: point });
                self.fresh_slots.push(slot);
            }
        }
    }
}

/// One sample of a body.
struct Line<'l, 'p> {
    sample: &'l Sample<'p>,
    /// If set, the histogram replaces the sample's float value.
    histogram: Option<PackedHistogram>,
}

/// The currently declared type and unit, combined into one string.
struct Declared {
    text: String,
    format: Format,
}

impl Declared {
    fn begin(format: Format, cache: &mut LineCache) -> Self {
        cache.set_context(&[]);
        Self { text: String::new(), format }
    }

    /// Applies a metadata event, and returns whether the declaration changed.
    fn parse(&mut self, event: &Event<'_>) -> bool {
        let (metric_type, unit) = self.text.split_once(' ').unwrap_or_default();
        let next = match event {
            Event::Type { metric_type, .. } => format!("{metric_type} {unit}"),
            Event::Unit { unit, .. } => format!("{metric_type} {unit}"),
            // In protobuf, every family starts with a help event, which resets the unit. In text, a unit applies until
            // the next one.
            Event::Help { .. } if self.format == Format::Protobuf => format!("{metric_type} "),
            _ => return false,
        };
        let has_changed = next != self.text;
        self.text = next;
        has_changed
    }
}

/// A body to parse, with the parameters of its scrape.
#[derive(Clone, Copy, Debug)]
pub(super) struct Body<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) format: Format,
    /// The timestamp for samples that have no explicit one.
    pub(super) scraped_at: TimestampMs,
    pub(super) now: TimestampMs,
    /// The number of samples after which parsing stops, unless `sample_limit` allows more.
    pub(super) samples_max: usize,
}

impl SampleRules<'_> {
    /// Parses the whole body. After an error, the counts cover the samples up to it, and the caller must call
    /// [`LineCache::abort`].
    ///
    /// `metadata` is locked separately for each entry, so that readers are not blocked while a long body is parsed.
    pub(super) fn read(
        self,
        body: Body<'_>,
        cache: &mut LineCache,
        metadata: &Mutex<MetadataCache>,
    ) -> (ParsedBody, Result<(), ScrapeError>) {
        // A steady target exposes the same series as last time.
        let known = Vec::with_capacity(cache.len());
        let slots = Vec::with_capacity(cache.len());
        let mut reading = ParsedBody { known, slots, ..ParsedBody::default() };
        let outcome = self.read_events(body, cache, metadata, &mut reading);
        let outcome = match outcome {
            Ok(()) if self.is_beyond_limit(&reading) => Err(ScrapeError::SampleLimit),
            other => other,
        };
        (reading, outcome)
    }

    fn is_beyond_limit(self, reading: &ParsedBody) -> bool {
        let limit = self.config.sample_limit;
        limit > 0 && (reading.kept - reading.repeated) as u64 > limit
    }

    fn read_events(
        self,
        body: Body<'_>,
        cache: &mut LineCache,
        metadata: &Mutex<MetadataCache>,
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        let mut parser = self.parser(body);
        let mut declared = Declared::begin(body.format, cache);
        let is_relabelled = self.features.metadata_relabeling || !self.config.metric_relabel_configs.is_empty();
        let mut families = FamilyTracker::new(metadata, is_relabelled || self.features.start_synthesis);
        while let Some(event) = parser.next()? {
            families.declare(&event);
            self.declare(&event, &mut declared, &families.declaration, cache);
            match event {
                Event::Sample(sample) => {
                    self.read_line(Line { sample: &sample, histogram: None }, body, cache, &mut families, reading)?;
                }
                Event::Histogram(histogram) => {
                    let Histogram { sample, histogram } = *histogram;
                    let histogram = Some(self.pack(histogram)?);
                    self.read_line(Line { sample: &sample, histogram }, body, cache, &mut families, reading)?;
                }
                _ => {}
            }
        }

        reading.unconverted = parser.unconverted();
        Ok(())
    }

    fn parser(self, body: Body<'_>) -> Parser<'_> {
        let parser = Parser::with_histograms(body.bytes, body.format, self.target.histograms);
        let parser = if self.features.start_timestamps { parser.reading_starts() } else { parser };
        if self.features.type_and_unit_labels { parser.with_metadata_labels() } else { parser }
    }

    /// Updates the cache's context. When rules see the metadata, or type and unit are labels, they determine which series
    /// a text denotes.
    fn declare(self, event: &Event<'_>, declared: &mut Declared, declaration: &Declaration, cache: &mut LineCache) {
        if self.features.metadata_relabeling {
            if matches!(event, Event::Type { .. } | Event::Help { .. } | Event::Unit { .. }) {
                cache.set_context(declaration.as_bytes());
            }
        } else if self.features.type_and_unit_labels && declared.parse(event) {
            cache.set_context(declared.text.as_bytes());
        }
    }

    /// Returns a sample's start timestamp, if that feature is enabled.
    fn start(self, sample: &Sample<'_>) -> Option<TimestampMs> {
        sample.start.filter(|_| self.features.start_timestamps)
    }

    fn pack(self, mut histogram: FloatHistogram) -> Result<PackedHistogram, ScrapeError> {
        HistogramLimits::of(self.config).apply(&mut histogram)?;
        Ok(PackedHistogram::try_from(&histogram)?)
    }

    fn read_line(
        self,
        line: Line<'_, '_>,
        body: Body<'_>,
        cache: &mut LineCache,
        families: &mut FamilyTracker<'_>,
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        let sample = line.sample;
        reading.scraped += 1;
        if reading.scraped > body.samples_max && reading.scraped as u64 > self.config.sample_limit {
            return Err(ScrapeError::SampleLimit);
        }
        if self.is_beyond_limit(reading) {
            return self.count_sample(sample, &families.declaration, cache, reading);
        }

        let exposed_at = sample.ts.filter(|_| self.config.honor_timestamps);
        let tracked = exposed_at.is_none() || self.config.track_timestamps_staleness;
        let point = Point { ts: exposed_at.unwrap_or(body.scraped_at), value: sample.value };
        let CachedSeries { lookup, again } = cache.look_up(sample.series, tracked);
        let series = match lookup {
            Lookup::Dropped => return Ok(()),
            Lookup::Known { handle, slot } => {
                if !families.keep_listed(cache.tag(slot))
                    && let Relabelled::Kept(_, family) = self.labels(sample, &families.declaration)?
                {
                    cache.set_tag(slot, families.list(family.as_ref()));
                }
                Series::Known { handle, slot }
            }
            Lookup::Fresh(slot) => match self.labels(sample, &families.declaration)? {
                Relabelled::Kept(labels, family) => {
                    cache.set_tag(slot, families.list(family.as_ref()));
                    Series::Fresh { labels, slot, is_new: !again && cache.is_new(slot) }
                }
                Relabelled::Dropped => {
                    cache.drop_series(slot);
                    return Ok(());
                }
                // This is not cached, so that every scrape reports the dropped samples.
                Relabelled::TooLarge(error) => {
                    reading.kept += 1;
                    reading.too_large += 1;
                    reading.first_too_large.get_or_insert(error);
                    return Ok(());
                }
            },
        };

        reading.kept += 1;
        if again && exposed_at.is_none() {
            reading.repeated += 1;
        } else if point.ts > body.now.saturating_add(AHEAD_MAX.as_millis() as i64) {
            reading.ahead += 1;
        } else {
            let value = Value { point, start: self.start(sample), histogram: line.histogram };
            let Some(value) = self.with_start(sample, value, &families.declaration, cache)? else {
                reading.added += usize::from(matches!(series, Series::Fresh { is_new: true, .. }));
                return Ok(());
            };
            self.read_exemplars(sample, &series, &families.declaration, point.ts, cache, reading)?;
            reading.push(series, value);
        }
        Ok(())
    }

    /// Counts a sample of a scrape that will not be stored, without updating the cache.
    fn count_sample(
        self,
        sample: &Sample<'_>,
        declaration: &Declaration,
        cache: &LineCache,
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        let is_kept = match cache.peek(sample.series) {
            Some(Lookup::Dropped) => false,
            Some(Lookup::Known { .. }) => true,
            Some(Lookup::Fresh(_)) | None => !matches!(self.labels(sample, declaration)?, Relabelled::Dropped),
        };
        reading.kept += usize::from(is_kept);
        Ok(())
    }

    /// Reads the exemplars of a line. They are rare, so the labels of a known series are simply parsed again. An
    /// exemplar with invalid labels is dropped, but its sample is kept.
    fn read_exemplars(
        self,
        sample: &Sample<'_>,
        series: &Series,
        declaration: &Declaration,
        ts: TimestampMs,
        cache: &mut LineCache,
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        if sample.exemplars.is_empty() {
            return Ok(());
        }

        let series = match series {
            Series::Fresh { labels, .. } => Relabelled::Kept(labels.clone(), None),
            Series::Known { .. } => self.labels(sample, declaration)?,
        };
        let Relabelled::Kept(series, _) = series else { return Ok(()) };

        for exemplar in &sample.exemplars {
            match exemplar.labels() {
                Ok(labels) => {
                    let value = exemplar.value;
                    let identity = || [sample.series, labels.as_bytes(), &value.to_le_bytes()].concat();
                    let ts = exemplar.ts.unwrap_or_else(|| cache.exemplar_timestamp(&identity(), ts));
                    let exemplar = Exemplar { labels, value, ts };
                    reading.exemplars.push(SeriesExemplar { series: series.clone(), exemplar });
                }
                Err(error) if error.kind.is_about_labels() => reading.exemplars_refused += 1,
                Err(error) => return Err(error.into()),
            }
        }

        Ok(())
    }

    /// Parses a body again, for the lines whose series handles the store no longer knew.
    pub(super) fn read_forgotten(self, body: Body<'_>, cache: &mut LineCache) -> ParsedBody {
        let mut reading = ParsedBody::default();
        let mut seen = HashSet::new();
        let mut parser = self.parser(body);
        let mut declared = Declared::begin(body.format, cache);
        let mut declaration = Declaration::default();

        // The first pass found no parse error and no invalid label or histogram, so errors can be ignored.
        while let Ok(Some(event)) = parser.next() {
            declaration.apply(&event);
            self.declare(&event, &mut declared, &declaration, cache);
            let (sample, histogram) = match event {
                Event::Sample(sample) => (sample, None),
                Event::Histogram(histogram) => (histogram.sample, self.pack(histogram.histogram).ok()),
                _ => continue,
            };

            let exposed_at = sample.ts.filter(|_| self.config.honor_timestamps);
            let tracked = exposed_at.is_none() || self.config.track_timestamps_staleness;
            if let Lookup::Fresh(slot) = cache.look_up(sample.series, tracked).lookup
                && (seen.insert(slot) || exposed_at.is_some())
                && let Ok(Relabelled::Kept(labels, _)) = self.labels(&sample, &declaration)
            {
                let point = Point { ts: exposed_at.unwrap_or(body.scraped_at), value: sample.value };
                let value = Value { point, start: self.start(&sample), histogram };
                if let Ok(Some(value)) = self.with_start(&sample, value, &declaration, cache) {
                    reading.push(Series::Fresh { labels, slot, is_new: false }, value);
                }
            }
        }

        reading
    }
}

#[cfg(test)]
mod tests {
    use pharos_config::TargetGroup;

    use super::super::target::{RelabelOutcome, targets_of};
    use super::super::tests::job;
    use super::*;
    use crate::series_hash::SeriesHasher;

    /// Parses a body with `series` series for a new target.
    fn read(keys: &str, series: usize, samples_max: usize) -> (ParsedBody, Result<(), ScrapeError>, LineCache) {
        let text: String = (0..series).map(|i| format!("m{i} 1\n")).collect();
        read_text(keys, &text, samples_max)
    }

    fn read_text(keys: &str, text: &str, samples_max: usize) -> (ParsedBody, Result<(), ScrapeError>, LineCache) {
        read_beside(&Mutex::default(), keys, text, samples_max)
    }

    fn read_beside(
        metadata: &Mutex<MetadataCache>,
        keys: &str,
        text: &str,
        samples_max: usize,
    ) -> (ParsedBody, Result<(), ScrapeError>, LineCache) {
        let config = job("j", keys);
        let group = TargetGroup { targets: vec!["h:1".into()], ..TargetGroup::default() };
        let Ok(RelabelOutcome::Target(target)) = targets_of(&group, &config).remove(0) else { panic!("one target") };
        let body = Body { bytes: text.as_bytes(), format: Format::Text, scraped_at: 0, now: 0, samples_max };
        let mut cache = LineCache::new(SeriesHasher::new(1));
        let rules = SampleRules { target: &target, config: &config, features: ScrapeFeatures::default(), drops: None };
        let (reading, outcome) = rules.read(body, &mut cache, metadata);
        (reading, outcome, cache)
    }

    /// The parse would deadlock if it locked the metadata here.
    #[test]
    fn samples_are_read_while_somebody_holds_the_metadata() {
        let metadata = Mutex::default();
        let held = metadata.lock();
        let (reading, outcome, _) = read_beside(&metadata, "", "a 1\nb 2\n", 9);
        assert_eq!((outcome, reading.kept, held.len()), (Ok(()), 2, 0));
    }

    /// A label set cannot hold such a label, even temporarily.
    #[test]
    fn a_label_of_many_megabytes_is_left_out() {
        let twice = "metric_relabel_configs: [{source_labels: [b, b], target_label: c}]";
        for (keys, mib) in [("", 17), (twice, 9)] {
            let text = format!("a{{b=\"{}\"}} 1\nc 1\n", "x".repeat(mib << 20));
            let (reading, outcome, _) = read_text(keys, &text, 9);
            assert_eq!((outcome, reading.kept, reading.too_large, reading.fresh.len()), (Ok(()), 2, 1, 1));
        }
    }

    #[test]
    fn samples_beyond_the_limit_are_counted_and_not_remembered() {
        let (reading, outcome, cache) = read("sample_limit: 10", 1000, 5000);
        assert_eq!(outcome, Err(ScrapeError::SampleLimit));
        assert_eq!((reading.scraped, reading.kept, cache.len()), (1000, 1000, 11));
    }

    #[test]
    fn reading_stops_at_the_ceiling_unless_more_is_configured() {
        for (keys, scraped) in [("", 101), ("sample_limit: 10", 101), ("sample_limit: 500", 501)] {
            let (reading, outcome, _) = read(keys, 1000, 100);
            assert_eq!((reading.scraped, outcome), (scraped, Err(ScrapeError::SampleLimit)), "{keys}");
        }
        assert_eq!(read("sample_limit: 1000", 1000, 100).1, Ok(()));
    }
}
