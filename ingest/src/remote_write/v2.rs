//! Rewrites a remote write 2.0 request as version 1.0, so that later stages handle only one message type.
//!
//! Version 2.0 differs in three ways: labels and strings are references into a symbol table, metadata comes with each
//! series, and samples have start timestamps. Symbols are expanded and metadata becomes separate entries. Start
//! timestamps stay in their sample messages, where [`crate::receive::request`] reads them.

use std::fmt;

use pharos_config::label_limits::LabelLimits;
use pharos_model::MetricType;
use pharos_model::histogram::classic::ClassicPart;
use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL};

use crate::receive::rejections::{INVALID_LABELS, NO_SAMPLES, Rejections};
use crate::receive::request::metric_type;
use crate::receive::{RequestLimits, WriteError, labels};
use crate::wire::{BYTES, EntryLimit, Reader, Tag, VARINT, WireError, put_bytes, put_varint};

/// Maximum number of symbols in a request. An empty symbol takes 2 bytes on the wire but 16 bytes here.
const SYMBOLS_MAX: usize = 1_000_000;
/// Maximum number of symbol references that are kept for one label set. It allows one label more than a series may
/// have, so that an oversized series is still rejected.
const REFS_MAX: usize = 2 * (LabelLimits::CEILING.labels_max + 1);
/// Maximum number of references that an error quotes.
const REFS_SHOWN_MAX: usize = 64;

/// The field numbers of a version 2.0 request.
const SYMBOLS: u32 = 4;
const TIMESERIES: u32 = 5;

/// The options for rewriting a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct V2Options<'l> {
    /// The limit on the decompressed size also applies to the rewritten message, which copies each symbol once per
    /// reference.
    pub limits: &'l RequestLimits,
    /// Whether a series' known type and unit are added as labels, replacing labels of the same names.
    pub metadata_labels: bool,
}

/// The fields of a version 2.0 series.
#[derive(Default)]
struct Parts<'a> {
    labels: Vec<u32>,
    /// The raw sample messages.
    samples: Vec<&'a [u8]>,
    histograms: Vec<&'a [u8]>,
    exemplars: Vec<Reader<'a>>,
    metadata: RawMetadata,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct RawMetadata {
    number: u64,
    help: u32,
    unit: u32,
}

/// The symbol table of a request.
struct Symbols<'a>(Vec<&'a [u8]>);

/// A label's name and value.
type Label<'a> = (&'a [u8], &'a [u8]);

/// An invalid symbol reference. The error texts are those of Prometheus.
#[derive(Debug, thiserror::Error)]
enum RefError {
    #[error("invalid labelRefs length {0}")]
    Odd(usize),
    #[error("labelRefs {name} (name) = {value} (value) outside of symbols table (size {size})")]
    Label { name: u32, value: u32, size: usize },
    #[error("{what} {at} outside of symbols table (size {size})")]
    Text { what: &'static str, at: u32, size: usize },
}

impl V2Options<'_> {
    /// Appends the request to `out` in version 1.0 encoding, omitting what is rejected.
    pub(super) fn to_v1(self, body: &[u8], out: &mut Vec<u8>, rejections: &mut Rejections) -> Result<(), WriteError> {
        let symbols = Symbols::read(body)?;
        let mut fields = Reader::new(body);
        let mut parts = Parts::default();
        let mut labels = Vec::new();
        let mut series = Vec::new();
        let mut last_family = (Vec::new(), RawMetadata::default());
        let mut skipped_bytes = 0;

        while let Some(tag) = fields.tag()? {
            if tag.field != TIMESERIES {
                fields.skip(tag)?;
                continue;
            }

            tag.expect(BYTES)?;
            parts.read(fields.message(TIMESERIES)?, self.limits)?;
            if let Err((what, reason)) = parts.resolve(&symbols, &mut labels) {
                let text = || format!("parsing {what} for series {:?}: {reason}", Refs(&parts.labels));
                rejections.add(INVALID_LABELS, parts.sample_count(), text, String::new);
                continue;
            }

            series.clear();
            self.put_labels(&parts, &labels, &symbols, &mut series)?;
            // Prometheus sends each exemplar in a series of its own.
            if parts.sample_count() == 0 && parts.exemplars.is_empty() {
                let text = "TimeSeries must contain at least one sample or histogram for series";
                let name = || labels::series_name(&series);
                rejections.add(NO_SAMPLES, 0, || format!("{text} {}", name()), name);
                // Expanding these labels took time although they are not kept, so they count towards the limit too.
                skipped_bytes += series.len();
                self.check_bytes(skipped_bytes)?;
                continue;
            }

            self.put_samples(&parts, &symbols, &mut series, rejections)?;
            put_metadata(&parts, &labels, &symbols, &mut last_family, out);
            put_bytes(out, 1, &series);
            self.check_size(out)?;
        }

        Ok(())
    }

    fn check_size(self, out: &[u8]) -> Result<(), WriteError> {
        self.check_bytes(out.len())
    }

    fn check_bytes(self, bytes: usize) -> Result<(), WriteError> {
        let what = "bytes after expanding its symbols";
        let max = self.limits.body.decompressed_bytes_max;
        if bytes > max { Err(WriteError::TooMany { what, max }) } else { Ok(()) }
    }

    fn put_labels(
        self,
        parts: &Parts<'_>,
        labels: &[Label<'_>],
        symbols: &Symbols<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), WriteError> {
        let metadata = parts.metadata;
        let metric_type = metric_type(metadata.number);
        let unit = symbols.text(metadata.unit);
        let replaced = |name: &[u8]| name == TYPE_LABEL.as_bytes() || name == UNIT_LABEL.as_bytes();
        let is_known = metric_type != MetricType::Unknown || !unit.is_empty();
        let with_metadata = self.metadata_labels && is_known;

        for (name, value) in labels.iter().filter(|(name, _)| !(with_metadata && replaced(name))) {
            put_label(out, name, value);
            self.check_size(out)?;
        }

        if with_metadata {
            if metric_type != MetricType::Unknown {
                put_label(out, TYPE_LABEL.as_bytes(), metric_type.as_str().as_bytes());
            }
            put_label(out, UNIT_LABEL.as_bytes(), unit);
        }
        Ok(())
    }

    /// Appends a series' samples, histograms and exemplars to `out`, which already holds its labels. A rejected
    /// exemplar does not affect the samples.
    fn put_samples(
        self,
        parts: &Parts<'_>,
        symbols: &Symbols<'_>,
        out: &mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<(), WriteError> {
        let labels_end = out.len();
        parts.samples.iter().for_each(|sample| put_bytes(out, 2, sample));
        parts.histograms.iter().for_each(|histogram| put_bytes(out, 4, histogram));

        for exemplar in &parts.exemplars {
            match self.rewrite_exemplar(*exemplar, symbols)? {
                Ok(exemplar) => put_bytes(out, 3, &exemplar),
                Err(reason) => {
                    let series = || labels::series_name(&out[..labels_end]);
                    rejections.add(
                        INVALID_LABELS,
                        0,
                        || format!("parsing exemplar for series {}: {reason}", series()),
                        series,
                    );
                }
            }
            self.check_size(out)?;
        }

        Ok(())
    }

    fn rewrite_exemplar(
        self,
        message: Reader<'_>,
        symbols: &Symbols<'_>,
    ) -> Result<Result<Vec<u8>, RefError>, WriteError> {
        let mut fields = message;
        let mut refs = Vec::new();
        let mut out = Vec::new();
        let mut scalars = Vec::new();
        while let Some(tag) = fields.tag()? {
            if tag.field == 1 {
                read_refs(&mut fields, tag, &mut refs)?;
            } else {
                fields.skip(tag)?;
                scalars.extend_from_slice(fields.slice(tag.at, fields.position()));
            }
        }

        let mut labels = Vec::new();
        if let Err(error) = symbols.labels(&refs, &mut labels) {
            return Ok(Err(error));
        }

        for (name, value) in labels {
            put_label(&mut out, name, value);
            self.check_size(&out)?;
        }
        out.extend_from_slice(&scalars);
        Ok(Ok(out))
    }
}

impl<'a> Parts<'a> {
    fn read(&mut self, mut fields: Reader<'a>, limits: &RequestLimits) -> Result<(), WireError> {
        let samples = EntryLimit { what: "samples", max: limits.samples_max };
        let exemplars = EntryLimit { what: "exemplars", max: limits.exemplars_max };

        self.labels.clear();
        self.samples.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.metadata = RawMetadata::default();

        while let Some(tag) = fields.tag()? {
            match tag.field {
                1 => read_refs(&mut fields, tag, &mut self.labels)?,
                2 | 3 => {
                    tag.expect(BYTES)?;
                    let message = fields.bytes(tag.field)?;
                    samples.push(if tag.field == 2 { &mut self.samples } else { &mut self.histograms }, message)?;
                }
                4 => {
                    tag.expect(BYTES)?;
                    exemplars.push(&mut self.exemplars, fields.message(4)?)?;
                }
                5 => {
                    tag.expect(BYTES)?;
                    self.metadata = read_metadata(fields.message(5)?)?;
                }
                _ => fields.skip(tag)?,
            }
        }

        Ok(())
    }

    /// Returns the number of float and histogram samples.
    fn sample_count(&self) -> usize {
        self.samples.len() + self.histograms.len()
    }

    /// Resolves the labels into `out` and checks the metadata references. An error names the invalid part and the
    /// reason.
    fn resolve<'s>(&self, symbols: &Symbols<'s>, out: &mut Vec<Label<'s>>) -> Result<(), (&'static str, RefError)> {
        symbols.labels(&self.labels, out).map_err(|error| ("labels", error))?;
        for (what, at) in [("helpRef", self.metadata.help), ("unitRef", self.metadata.unit)] {
            symbols.check_text(what, at).map_err(|error| ("metadata", error))?;
        }
        Ok(())
    }
}

impl<'a> Symbols<'a> {
    fn read(body: &'a [u8]) -> Result<Self, WriteError> {
        let mut fields = Reader::new(body);
        let mut symbols = Vec::new();
        while let Some(tag) = fields.tag()? {
            if tag.field != SYMBOLS {
                fields.skip(tag)?;
                continue;
            }
            tag.expect(BYTES)?;
            if symbols.len() == SYMBOLS_MAX {
                return Err(WriteError::TooMany { what: "symbols", max: SYMBOLS_MAX });
            }
            symbols.push(fields.bytes(SYMBOLS)?);
        }
        Ok(Self(symbols))
    }

    fn get(&self, at: u32) -> Option<&'a [u8]> {
        self.0.get(at as usize).copied()
    }

    /// Checks a help or unit reference. Reference 0 means unset and is always valid.
    fn check_text(&self, what: &'static str, at: u32) -> Result<(), RefError> {
        let size = self.0.len();
        if at == 0 || self.get(at).is_some() { Ok(()) } else { Err(RefError::Text { what, at, size }) }
    }

    /// Returns the symbol for a reference that has been checked.
    fn text(&self, at: u32) -> &'a [u8] {
        self.get(at).unwrap_or_default()
    }

    /// Resolves label references, replacing the contents of `out`.
    fn labels(&self, refs: &[u32], out: &mut Vec<Label<'a>>) -> Result<(), RefError> {
        out.clear();
        let (pairs, []) = refs.as_chunks::<2>() else { return Err(RefError::Odd(refs.len())) };
        for &[name, value] in pairs {
            let label = self.get(name).zip(self.get(value));
            out.push(label.ok_or(RefError::Label { name, value, size: self.0.len() })?);
        }
        Ok(())
    }
}

/// Formats references as Prometheus does. A long list is truncated.
struct Refs<'a>(&'a [u32]);

impl fmt::Debug for Refs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: Vec<_> = self.0.iter().take(REFS_SHOWN_MAX).map(u32::to_string).collect();
        let more = if self.0.len() > REFS_SHOWN_MAX { " ..." } else { "" };
        write!(f, "[{}{more}]", shown.join(" "))
    }
}

/// Reads a field of symbol references, packed or unpacked.
fn read_refs(fields: &mut Reader<'_>, tag: Tag, refs: &mut Vec<u32>) -> Result<(), WireError> {
    let mut push = |number: u64| {
        if refs.len() < REFS_MAX {
            refs.push(u32::try_from(number).unwrap_or(u32::MAX));
        }
    };
    if tag.wire_type == VARINT {
        push(fields.varint()?);
        return Ok(());
    }
    tag.expect(BYTES)?;
    let mut packed = fields.message(tag.field)?;
    while !packed.is_at_end() {
        push(packed.varint()?);
    }
    Ok(())
}

fn read_metadata(mut fields: Reader<'_>) -> Result<RawMetadata, WireError> {
    let mut metadata = RawMetadata::default();
    while let Some(tag) = fields.tag()? {
        match tag.field {
            1 | 3 | 4 => {
                tag.expect(VARINT)?;
                let number = fields.varint()?;
                let reference = u32::try_from(number).unwrap_or(u32::MAX);
                match tag.field {
                    1 => metadata.number = number,
                    3 => metadata.help = reference,
                    _ => metadata.unit = reference,
                }
            }
            _ => fields.skip(tag)?,
        }
    }
    Ok(metadata)
}

fn put_label(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    let mut label = Vec::with_capacity(name.len() + value.len() + 12);
    put_bytes(&mut label, 1, name);
    put_bytes(&mut label, 2, value);
    put_bytes(out, 1, &label);
}

/// Appends the metadata of a series, unless the previous series had the same. The series of one metric are usually
/// contiguous.
fn put_metadata(
    parts: &Parts<'_>,
    labels: &[Label<'_>],
    symbols: &Symbols<'_>,
    last_family: &mut (Vec<u8>, RawMetadata),
    out: &mut Vec<u8>,
) {
    let metadata = parts.metadata;
    if metadata == RawMetadata::default() {
        return;
    }

    let name = labels.iter().find(|(name, _)| *name == METRIC_NAME.as_bytes());
    let Some(Ok(name)) = name.map(|(_, value)| std::str::from_utf8(value)) else { return };
    let family = family_of(name, metric_type(metadata.number));
    if last_family.0 == family.as_bytes() && last_family.1 == metadata {
        return;
    }
    *last_family = (family.as_bytes().to_vec(), metadata);

    let mut entry = Vec::new();
    put_varint(&mut entry, 1, metadata.number);
    put_bytes(&mut entry, 2, family.as_bytes());
    put_bytes(&mut entry, 4, symbols.text(metadata.help));
    put_bytes(&mut entry, 5, symbols.text(metadata.unit));
    put_bytes(out, 3, &entry);
}

/// Returns the family name under which metadata is stored. For a part of a histogram or summary, this is the base name.
fn family_of(name: &str, metric_type: MetricType) -> &str {
    let has_parts = matches!(metric_type, MetricType::Histogram | MetricType::GaugeHistogram | MetricType::Summary);
    ClassicPart::of_name(name).filter(|_| has_parts).map_or(name, |(_, family)| family)
}
