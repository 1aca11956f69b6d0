//! Reads a body against the series that the target is known to expose.
//! Pure work on bytes: no clock, no store. A line whose series is known costs a hash and a number; only the others have
//! their labels parsed, joined with the target's and relabelled.

mod labels;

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
use crate::exposition::cache::{CachedSeries, LineCache, Lookup, Slot};
use crate::exposition::negotiation::Format;
use crate::exposition::{Event, Histogram, Parser, Sample};
use labels::Relabelled;

/// How a job's configuration turns exposed lines into samples.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampleRules<'a> {
    pub(super) target: &'a Target,
    pub(super) config: &'a ScrapeConfig,
    pub(super) features: ScrapeFeatures,
}

/// What a body holds. Places in `known` and `slots`, and in `fresh` and `fresh_slots`, belong together.
#[derive(Debug, Default)]
pub(super) struct ParsedBody {
    pub(super) known: Vec<KnownSample>,
    pub(super) slots: Vec<Slot>,
    pub(super) fresh: Vec<FreshSample>,
    pub(super) fresh_slots: Vec<Slot>,
    pub(super) exemplars: Vec<SeriesExemplar>,
    pub(super) histograms: BatchHistograms,
    pub(super) start_timestamps: BatchStartTimestamps,
    /// Samples in the body.
    pub(super) scraped: usize,
    /// Samples that relabelling kept.
    pub(super) kept: usize,
    /// Samples too far ahead of the clock, which are left out.
    pub(super) ahead: usize,
    /// Samples without a time of their own whose series the body had before, which are left out.
    pub(super) repeated: usize,
    /// Samples of series that are too large for the store, which are left out, and what is too large about the first.
    pub(super) too_large: usize,
    pub(super) first_too_large: Option<LabelLimitError>,
    /// Exemplars with labels that cannot be kept, which are left out.
    pub(super) exemplars_refused: usize,
    /// Series that the target had not exposed before.
    pub(super) added: usize,
}

/// The series of a line that is kept.
enum Series {
    Known { handle: SeriesHandle, slot: Slot },
    Fresh { labels: LabelSet, slot: Slot, is_new: bool },
}

/// What is stored of a line, but for its series.
struct Value {
    point: Point,
    start: Option<TimestampMs>,
    /// In place of the point's value.
    histogram: Option<PackedHistogram>,
}

impl ParsedBody {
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
    /// In place of the value.
    histogram: Option<PackedHistogram>,
}

/// Type and unit that are declared of the series to come, as one text.
struct Declared {
    text: String,
    format: Format,
}

impl Declared {
    fn begin(format: Format, cache: &mut LineCache) -> Self {
        cache.set_context(&[]);
        Self { text: String::new(), format }
    }

    /// Whether it has changed.
    fn parse(&mut self, event: &Event<'_>) -> bool {
        let (metric_type, unit) = self.text.split_once(' ').unwrap_or_default();
        let next = match event {
            Event::Type { metric_type, .. } => format!("{metric_type} {unit}"),
            Event::Unit { unit, .. } => format!("{metric_type} {unit}"),
            // With which every family begins; in text a unit holds until the next one.
            Event::Help { .. } if self.format == Format::Protobuf => format!("{metric_type} "),
            _ => return false,
        };
        let has_changed = next != self.text;
        self.text = next;
        has_changed
    }
}

/// What one reading is about.
#[derive(Clone, Copy, Debug)]
pub(super) struct Body<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) format: Format,
    /// The time of samples that bring none.
    pub(super) scraped_at: TimestampMs,
    pub(super) now: TimestampMs,
    /// Samples after which reading stops, unless `sample_limit` allows more.
    pub(super) samples_max: usize,
}

impl SampleRules<'_> {
    /// Reads the whole body. After an error the numbers of samples are those up to it, and the cache wants
    /// [`LineCache::abort`]. The metadata is locked for each piece of it alone: others look at it while a long body is read.
    pub(super) fn read(
        self,
        body: Body<'_>,
        cache: &mut LineCache,
        metadata: &Mutex<MetadataCache>,
    ) -> (ParsedBody, Result<(), ScrapeError>) {
        // A steady target exposes what it exposed before.
        let (known, slots) = (Vec::with_capacity(cache.len()), Vec::with_capacity(cache.len()));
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
        while let Some(event) = parser.next()? {
            self.declare(&event, &mut declared, cache);
            match event {
                Event::Sample(sample) => {
                    self.read_line(Line { sample: &sample, histogram: None }, body, cache, reading)?;
                }
                Event::Histogram(histogram) => {
                    let Histogram { sample, histogram } = *histogram;
                    let histogram = Some(self.pack(histogram)?);
                    self.read_line(Line { sample: &sample, histogram }, body, cache, reading)?;
                }
                Event::HistogramPart => {}
                Event::Type { family, metric_type } => metadata.lock().set_type(&family, metric_type),
                Event::Help { family, text } => metadata.lock().set_help(&family, &text),
                Event::Unit { family, unit } => metadata.lock().set_unit(&family, &unit),
                Event::Comment(_) => {}
            }
        }
        Ok(())
    }

    fn parser(self, body: Body<'_>) -> Parser<'_> {
        let parser = Parser::with_histograms(body.bytes, body.format, self.target.histograms);
        let parser = if self.features.start_timestamps { parser.reading_starts() } else { parser };
        if self.features.type_and_unit_labels { parser.with_metadata_labels() } else { parser }
    }

    /// Where type and unit are labels, what is declared tells which series a text stands for.
    fn declare(self, event: &Event<'_>, declared: &mut Declared, cache: &mut LineCache) {
        if self.features.type_and_unit_labels && declared.parse(event) {
            cache.set_context(declared.text.as_bytes());
        }
    }

    /// When the counter of a sample began, if anybody wants to know.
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
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        let sample = line.sample;
        reading.scraped += 1;
        if reading.scraped > body.samples_max && reading.scraped as u64 > self.config.sample_limit {
            return Err(ScrapeError::SampleLimit);
        }
        if self.is_beyond_limit(reading) {
            return self.count_sample(sample, cache, reading);
        }
        let exposed_at = sample.ts.filter(|_| self.config.honor_timestamps);
        let tracked = exposed_at.is_none() || self.config.track_timestamps_staleness;
        let point = Point { ts: exposed_at.unwrap_or(body.scraped_at), value: sample.value };
        let CachedSeries { lookup, again } = cache.look_up(sample.series, tracked);
        let series = match lookup {
            Lookup::Dropped => return Ok(()),
            Lookup::Known { handle, slot } => Series::Known { handle, slot },
            Lookup::Fresh(slot) => match self.labels(sample)? {
                Relabelled::Kept(labels) => Series::Fresh { labels, slot, is_new: !again && cache.is_new(slot) },
                Relabelled::Dropped => {
                    cache.drop_series(slot);
                    return Ok(());
                }
                // Looked at again with each scrape, so that each says what is missing.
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
            self.read_exemplars(&line, &series, point.ts, reading)?;
            let (start, histogram) = (self.start(sample), line.histogram);
            reading.push(series, Value { point, start, histogram });
        }
        Ok(())
    }

    /// Counts a sample of a scrape of which nothing will be stored, and remembers nothing of it.
    fn count_sample(self, sample: &Sample<'_>, cache: &LineCache, reading: &mut ParsedBody) -> Result<(), ScrapeError> {
        let is_kept = match cache.peek(sample.series) {
            Some(Lookup::Dropped) => false,
            Some(Lookup::Known { .. }) => true,
            Some(Lookup::Fresh(_)) | None => !matches!(self.labels(sample)?, Relabelled::Dropped),
        };
        reading.kept += usize::from(is_kept);
        Ok(())
    }

    /// Exemplars are rare, so a known series parses its labels again for one. One whose labels cannot be kept is left out, and
    /// its sample is not.
    fn read_exemplars(
        self,
        line: &Line<'_, '_>,
        series: &Series,
        ts: TimestampMs,
        reading: &mut ParsedBody,
    ) -> Result<(), ScrapeError> {
        if line.sample.exemplars.is_empty() {
            return Ok(());
        }
        let series = match series {
            Series::Fresh { labels, .. } => Relabelled::Kept(labels.clone()),
            Series::Known { .. } => self.labels(line.sample)?,
        };
        let Relabelled::Kept(series) = series else { return Ok(()) };
        for exemplar in &line.sample.exemplars {
            match exemplar.labels() {
                Ok(labels) => {
                    let exemplar = Exemplar { labels, value: exemplar.value, ts: exemplar.ts.unwrap_or(ts) };
                    reading.exemplars.push(SeriesExemplar { series: series.clone(), exemplar });
                }
                Err(error) if error.kind.is_about_labels() => reading.exemplars_refused += 1,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Goes over a body once more for lines whose series the store no longer knew by handle.
    pub(super) fn read_forgotten(self, body: Body<'_>, cache: &mut LineCache) -> ParsedBody {
        let mut reading = ParsedBody::default();
        let mut seen = HashSet::new();
        let mut parser = self.parser(body);
        let mut declared = Declared::begin(body.format, cache);
        // The first pass found neither a parse error nor a label or histogram that is refused.
        while let Ok(Some(event)) = parser.next() {
            self.declare(&event, &mut declared, cache);
            let (sample, histogram) = match event {
                Event::Sample(sample) => (sample, None),
                Event::Histogram(histogram) => (histogram.sample, self.pack(histogram.histogram).ok()),
                _ => continue,
            };
            let exposed_at = sample.ts.filter(|_| self.config.honor_timestamps);
            let tracked = exposed_at.is_none() || self.config.track_timestamps_staleness;
            if let Lookup::Fresh(slot) = cache.look_up(sample.series, tracked).lookup
                && (seen.insert(slot) || exposed_at.is_some())
                && let Ok(Relabelled::Kept(labels)) = self.labels(&sample)
            {
                let point = Point { ts: exposed_at.unwrap_or(body.scraped_at), value: sample.value };
                let value = Value { point, start: self.start(&sample), histogram };
                reading.push(Series::Fresh { labels, slot, is_new: false }, value);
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

    /// Reads so many series of a new target.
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
        let rules = SampleRules { target: &target, config: &config, features: ScrapeFeatures::default() };
        let (reading, outcome) = rules.read(body, &mut cache, metadata);
        (reading, outcome, cache)
    }

    /// A reading that locked it here would never end.
    #[test]
    fn samples_are_read_while_somebody_holds_the_metadata() {
        let metadata = Mutex::default();
        let held = metadata.lock();
        let (reading, outcome, _) = read_beside(&metadata, "", "a 1\nb 2\n", 9);
        assert_eq!((outcome, reading.kept, held.len()), (Ok(()), 2, 0));
    }

    /// No label set can hold such a label, not even for a moment.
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
