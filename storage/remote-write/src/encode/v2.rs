//! `io.prometheus.write.v2.Request`, the message of remote write 2.0. Each string is stored once in a symbol table,
//! which the series refer to.

use std::collections::HashMap;

use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL, iter_canonical, value_in};
use pharos_model::{Metadata, MetricType};

use super::histogram;
use super::protobuf::{put_bytes, put_double, put_integer, put_integers};
use super::type_number;
use crate::batch::Batch;
use crate::metadata_by_name::MetadataByName;

/// The symbol table of a request. Strings are numbered in order of first use.
struct Symbols<'a> {
    numbers: HashMap<&'a str, u64>,
    out: Vec<u8>,
}

impl<'a> Symbols<'a> {
    fn new() -> Self {
        let mut symbols = Self { numbers: HashMap::new(), out: Vec::new() };
        // Symbol 0 must be the empty string.
        symbols.number("");
        symbols
    }

    fn number(&mut self, text: &'a str) -> u64 {
        let next = self.numbers.len() as u64;
        *self.numbers.entry(text).or_insert_with(|| {
            put_bytes(&mut self.out, 4, text.as_bytes());
            next
        })
    }

    /// Appends label references as field 1 of a series or an exemplar.
    fn put_labels(&mut self, out: &mut Vec<u8>, labels: &'a [u8]) {
        let texts = iter_canonical(labels).flat_map(|label| [label.name, label.value]);
        let numbers: Vec<u64> = texts.map(|text| self.number(text)).collect();
        put_integers(out, 1, numbers.iter().copied());
    }
}

pub(super) fn encode<'a>(batch: &'a Batch, metadata: &'a MetadataByName) -> Vec<u8> {
    let mut symbols = Symbols::new();
    let mut all = Vec::new();
    let mut series_bytes = Vec::new();
    let mut bytes = Vec::new();

    for series in batch.series() {
        series_bytes.clear();
        symbols.put_labels(&mut series_bytes, series.labels);
        for sample in series.floats {
            bytes.clear();
            put_double(&mut bytes, 1, sample.value);
            put_integer(&mut bytes, 2, sample.ts as u64);
            put_integer(&mut bytes, 3, sample.start_ts as u64);
            put_bytes(&mut series_bytes, 2, &bytes);
        }

        for sample in series.histograms {
            bytes.clear();
            histogram::put(&mut bytes, sample);
            put_integer(&mut bytes, 17, sample.start_ts as u64);
            put_bytes(&mut series_bytes, 3, &bytes);
        }

        for exemplar in series.exemplars {
            bytes.clear();
            symbols.put_labels(&mut bytes, exemplar.labels.as_bytes());
            put_double(&mut bytes, 2, exemplar.value);
            put_integer(&mut bytes, 3, exemplar.ts as u64);
            put_bytes(&mut series_bytes, 4, &bytes);
        }

        let known = value_in(series.labels, METRIC_NAME).and_then(|name| metadata.of_series(name));
        bytes.clear();
        put_metadata(&mut bytes, series.labels, known, &mut symbols);
        if !bytes.is_empty() {
            put_bytes(&mut series_bytes, 5, &bytes);
        }

        put_bytes(&mut all, 5, &series_bytes);
    }

    let mut out = symbols.out;
    out.extend_from_slice(&all);
    out
}

/// Appends the metadata of a series, if it has any. Its type and unit labels take precedence over what this node knows
/// about the metric.
fn put_metadata<'a>(out: &mut Vec<u8>, labels: &'a [u8], known: Option<&'a Metadata>, symbols: &mut Symbols<'a>) {
    let metric_type = value_in(labels, TYPE_LABEL).and_then(MetricType::parse).or(known.map(|it| it.metric_type));
    let unit = value_in(labels, UNIT_LABEL).or(known.map(|it| it.unit.as_str()));
    if metric_type.is_none() && unit.is_none() {
        return;
    }

    put_integer(out, 1, type_number(metric_type.unwrap_or_default()));
    put_integer(out, 3, symbols.number(known.map_or("", |it| it.help.as_str())));
    put_integer(out, 4, symbols.number(unit.unwrap_or_default()));
}
