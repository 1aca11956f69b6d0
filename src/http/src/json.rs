//! Serializes query results as JSON directly into the response buffers. A range query's result is mostly numbers, and
//! building a tree of JSON values would cost more than the query.

mod histogram;
mod list;
mod samples;

use std::convert::Infallible;
use std::io::Write as _;

use axum::body::Body;
use pharos_model::labels::iter_encoded;
use pharos_model::{Exemplar, LabelSet, Sample, duration, number};
use pharos_node::json::{StatsDetail, write_comma, write_list, write_stats, write_timestamp};
use pharos_query::{Point, QueryOutcome, Series, Value, VectorElement, Warning};

pub(crate) use self::histogram::{HistogramWriter, write_exact_histogram, write_histogram};
pub(crate) use self::list::{List, list_response};
use self::samples::{SampleWriter, write_sample};

/// Maximum number of warnings, and of infos, in a response. Warnings about the input of a read may exceed it.
pub(crate) const ANNOTATIONS_MAX: usize = 10;

/// The size at which a piece of a long response is sent. A smaller response is sent whole.
const PIECE_BYTES: usize = 64 << 10;
/// The usual size of a sample, and of the labels or samples by which a piece exceeds its size.
const SAMPLE_BYTES: usize = 40;
const SPARE_BYTES: usize = 1 << 10;

/// Returns the response body of a successful query. A long body is serialized piece by piece while it is sent, so that
/// it neither needs a second copy in memory nor occupies a thread for long.
pub(crate) fn query_response(
    outcome: QueryOutcome,
    stats: StatsDetail,
    histograms: HistogramWriter,
    warnings_max: usize,
) -> Body {
    let mut pieces = Pieces { histograms, warnings_max, ..Pieces::new(outcome, stats) };
    let first = pieces.next().expect("an answer has a beginning");
    if pieces.next == JsonCursor::Nothing {
        return Body::from(first);
    }
    let pieces = std::iter::once(first).chain(pieces);
    Body::from_stream(futures::stream::iter(pieces.map(Ok::<_, Infallible>)))
}

/// An iterator over a response in pieces of about [`PIECE_BYTES`].
struct Pieces {
    outcome: QueryOutcome,
    stats: StatsDetail,
    next: JsonCursor,
    samples: SampleWriter,
    histograms: HistogramWriter,
    warnings_max: usize,
}

/// The part of the response that is written next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JsonCursor {
    Beginning,
    /// An element of a vector.
    Element(usize),
    /// A sample of a series of a matrix.
    Sample(usize, usize),
    End,
    Nothing,
}

impl Pieces {
    fn new(outcome: QueryOutcome, stats: StatsDetail) -> Self {
        Self {
            outcome,
            stats,
            next: JsonCursor::Beginning,
            samples: SampleWriter::default(),
            histograms: write_histogram,
            warnings_max: ANNOTATIONS_MAX,
        }
    }

    /// Estimates the size of a piece, so that its buffer rarely has to grow.
    fn piece_bytes(&self) -> usize {
        let items = match &self.outcome.value {
            Value::Matrix(series) => series.len() * series.first().map_or(0, |first| first.samples.len()),
            Value::Vector(elements) => elements.len(),
            Value::Scalar(_) | Value::String { .. } => 0,
        };
        (items * SAMPLE_BYTES).min(PIECE_BYTES) + SPARE_BYTES
    }

    /// Writes the next part and returns the position after it.
    fn write(&mut self, out: &mut Vec<u8>) -> JsonCursor {
        match (self.next, &self.outcome.value) {
            (JsonCursor::Beginning, value) => write_beginning(out, value),
            (JsonCursor::Element(at), Value::Vector(elements)) => match elements.get(at) {
                Some(element) => {
                    write_comma(out, at);
                    write_element(out, element, self.histograms);
                    JsonCursor::Element(at + 1)
                }
                None => JsonCursor::End,
            },
            (JsonCursor::Sample(at, sample), Value::Matrix(series)) => match series.get(at) {
                Some(_) => write_samples(out, &mut self.samples, self.histograms, series, at, sample),
                None => JsonCursor::End,
            },
            _ => {
                self.write_end(out);
                JsonCursor::Nothing
            }
        }
    }

    fn write_end(&self, out: &mut Vec<u8>) {
        if matches!(self.outcome.value, Value::Vector(_) | Value::Matrix(_)) {
            out.push(b']');
        }
        if self.outcome.stats.resolution_ms > 0 {
            let resolution = duration::format_ms(self.outcome.stats.resolution_ms);
            write!(out, r#","resolution":"{resolution}""#).expect("a Vec takes every write");
        }
        if self.stats != StatsDetail::None {
            out.extend_from_slice(br#","stats":"#);
            write_stats(out, &self.outcome.stats, self.stats);
        }
        out.push(b'}');
        write_warnings(out, &self.outcome.warnings, self.warnings_max);
        write_annotations(out, "infos", "info", &self.outcome.infos);
        out.push(b'}');
    }
}

impl Iterator for Pieces {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(self.piece_bytes());
        while self.next != JsonCursor::Nothing && out.len() < PIECE_BYTES {
            self.next = self.write(&mut out);
        }
        (!out.is_empty()).then_some(out)
    }
}

/// Writes everything before the first element. A scalar or string is written completely.
fn write_beginning(out: &mut Vec<u8>, value: &Value) -> JsonCursor {
    let (kind, next) = match value {
        Value::Scalar(_) => ("scalar", JsonCursor::End),
        Value::String { .. } => ("string", JsonCursor::End),
        Value::Vector(_) => ("vector", JsonCursor::Element(0)),
        Value::Matrix(_) => ("matrix", JsonCursor::Sample(0, 0)),
    };
    write!(out, r#"{{"status":"success","data":{{"resultType":"{kind}","result":"#).expect("a Vec takes every write");

    match value {
        Value::Scalar(sample) => write_sample(out, sample),
        Value::String { ts, text } => {
            out.push(b'[');
            write_timestamp(out, *ts);
            out.push(b',');
            write_string(out, text);
            out.push(b']');
        }
        Value::Vector(_) | Value::Matrix(_) => out.push(b'['),
    }

    next
}

fn write_element(out: &mut Vec<u8>, element: &VectorElement, write_histogram: HistogramWriter) {
    out.extend_from_slice(br#"{"metric":"#);
    write_labels(out, &element.labels);
    match &element.point {
        Point::Float(value) => {
            out.extend_from_slice(br#","value":"#);
            write_sample(out, &Sample { ts: element.ts, value: *value });
        }
        Point::Histogram(histogram) => {
            out.extend_from_slice(br#","histogram":"#);
            write_histogram(out, element.ts, histogram);
        }
    }
    out.push(b'}');
}

/// Writes the samples of series `at` from index `from` until the piece is full. Floats come first and native histograms
/// second, each in their own list.
fn write_samples(
    out: &mut Vec<u8>,
    writer: &mut SampleWriter,
    write_histogram: HistogramWriter,
    all: &[Series],
    at: usize,
    from: usize,
) -> JsonCursor {
    let series = &all[at];
    let has_more = at + 1 < all.len();
    let floats = series.samples.len();
    let histograms = series.histograms.len();
    if from == 0 {
        write_comma(out, at);
        out.extend_from_slice(br#"{"metric":"#);
        write_labels(out, &series.labels);
    }

    for i in from..floats + histograms {
        match i.checked_sub(floats) {
            None => {
                out.push(b',');
                if i == 0 {
                    out.extend_from_slice(br#""values":["#);
                }
                writer.write(out, i, series.samples[i], has_more);
            }
            Some(own) => {
                out.extend_from_slice(if own == 0 { br#","histograms":["# } else { b"," });
                let sample = &series.histograms[own];
                write_histogram(out, sample.ts, &sample.histogram);
            }
        }

        if i + 1 == floats || i + 1 == floats + histograms {
            out.push(b']');
        }
        // Never stop before the first sample, because index 0 means that the series header is not written yet.
        if out.len() >= PIECE_BYTES && i + 1 < floats + histograms {
            return JsonCursor::Sample(at, i + 1);
        }
    }

    out.push(b'}');
    JsonCursor::Sample(at + 1, 0)
}

/// Returns the body of a `query_exemplars` response, with exemplars grouped by series.
pub(crate) fn exemplars_body(found: &[(LabelSet, Vec<Exemplar>)], warnings: &[Warning], infos: &[String]) -> Vec<u8> {
    let mut out = br#"{"status":"success","data":"#.to_vec();
    write_list(&mut out, found, |out, (series, exemplars)| {
        out.extend_from_slice(br#"{"seriesLabels":"#);
        write_labels(out, series);
        out.extend_from_slice(br#","exemplars":"#);
        write_list(out, exemplars, |out, exemplar| {
            out.extend_from_slice(br#"{"labels":"#);
            write_labels(out, &exemplar.labels);
            out.extend_from_slice(br#","value":""#);
            number::push_json(out, exemplar.value);
            out.extend_from_slice(br#"","timestamp":"#);
            write_timestamp(out, exemplar.ts);
            out.push(b'}');
        });
        out.push(b'}');
    });
    write_warnings(&mut out, warnings, ANNOTATIONS_MAX);
    write_annotations(&mut out, "infos", "info", infos);
    out.push(b'}');
    out
}

/// Returns the body of a success response with arbitrary data.
pub(crate) fn data_body(data: &impl serde::Serialize, warnings: &[String], infos: &[String]) -> Vec<u8> {
    let mut out = br#"{"status":"success","data":"#.to_vec();
    serde_json::to_writer(&mut out, data).expect("data without maps of non-string keys");
    write_annotations(&mut out, "warnings", "warning", warnings);
    write_annotations(&mut out, "infos", "info", infos);
    out.push(b'}');
    out
}

/// Like [`data_body`], for data that was read from samples.
pub(crate) fn read_body(data: &impl serde::Serialize, warnings: &[Warning], infos: &[String]) -> Vec<u8> {
    let mut out = br#"{"status":"success","data":"#.to_vec();
    serde_json::to_writer(&mut out, data).expect("data without maps of non-string keys");
    write_warnings(&mut out, warnings, ANNOTATIONS_MAX);
    write_annotations(&mut out, "infos", "info", infos);
    out.push(b'}');
    out
}

fn write_labels(out: &mut Vec<u8>, labels: &LabelSet) {
    out.push(b'{');
    for (i, label) in iter_encoded(labels.as_bytes()).enumerate() {
        write_comma(out, i);
        write_utf8(out, label.name);
        out.push(b':');
        write_utf8(out, label.value);
    }
    out.push(b'}');
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    write_utf8(out, text.as_bytes());
}

/// Writes a string whose bytes are known to be UTF-8.
fn write_utf8(out: &mut Vec<u8>, text: &[u8]) {
    // Almost no string needs escaping, so check for that without a branch per byte.
    let is_plain = |byte: u8| (byte >= b' ') & (byte != b'"') & (byte != b'\\');
    if text.iter().fold(true, |plain, byte| plain & is_plain(*byte)) {
        out.push(b'"');
        out.extend_from_slice(text);
        out.push(b'"');
        return;
    }
    serde_json::to_writer(out, &String::from_utf8_lossy(text)).expect("a Vec takes every write");
}

/// Writes all warnings about the input, and then others until there are `count_max`.
fn write_warnings(out: &mut Vec<u8>, warnings: &[Warning], count_max: usize) {
    let mut sorted: Vec<&Warning> = warnings.iter().collect();
    sorted.sort_by_key(|warning| warning.kind);
    let about_input = sorted.partition_point(|warning| warning.kind.is_about_input());
    write_first(out, "warnings", "warning", &sorted, count_max.max(about_input));
}

fn write_annotations(out: &mut Vec<u8>, key: &str, word: &str, texts: &[String]) {
    write_first(out, key, word, texts, ANNOTATIONS_MAX);
}

fn write_first(out: &mut Vec<u8>, key: &str, word: &str, texts: &[impl AsRef<str>], count_max: usize) {
    if texts.is_empty() {
        return;
    }
    let mut shown: Vec<String> = texts.iter().take(count_max).map(|text| text.as_ref().to_owned()).collect();
    if texts.len() > count_max {
        shown.push(format!("{} more {word} annotations omitted", texts.len() - count_max));
    }
    write!(out, ",\"{key}\":").expect("a Vec takes every write");
    write_list(out, &shown, |out, text| write_string(out, text));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pharos_model::FloatHistogram;
    use pharos_query::{HistogramSample, QueryStats, WarningKind};

    use super::*;

    fn outcome(value: Value) -> QueryOutcome {
        QueryOutcome {
            value,
            warnings: vec![],
            infos: vec![],
            stats: QueryStats::default(),
            memory: Default::default(),
        }
    }

    fn body(outcome: &QueryOutcome) -> String {
        String::from_utf8(Pieces::new(outcome.clone(), StatsDetail::None).collect::<Vec<_>>().concat()).unwrap()
    }

    #[test]
    fn values_are_texts_and_times_are_seconds() {
        let scalar = outcome(Value::Scalar(Sample { ts: 1_435_781_451_781, value: f64::NAN }));
        assert_eq!(
            body(&scalar),
            r#"{"status":"success","data":{"resultType":"scalar","result":[1435781451.781,"NaN"]}}"#
        );
        let string = outcome(Value::String { ts: -1500, text: "a\"b".into() });
        assert_eq!(body(&string), r#"{"status":"success","data":{"resultType":"string","result":[-1.500,"a\"b"]}}"#);
    }

    #[test]
    fn an_empty_vector_is_an_empty_list() {
        assert_eq!(
            body(&outcome(Value::Vector(vec![]))),
            r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#
        );
    }

    #[test]
    fn a_matrix_lists_its_samples() {
        let labels = LabelSet::from_pairs([("__name__", "up"), ("job", "x")]);
        let samples = vec![Sample { ts: 1000, value: 1.0 }, Sample { ts: 2005, value: 1e21 }];
        assert_eq!(
            body(&outcome(Value::Matrix(vec![Series { labels, samples, ..Series::default() }]))),
            r#"{"status":"success","data":{"resultType":"matrix","result":[{"metric":{"__name__":"up","job":"x"},"values":[[1,"1"],[2.005,"1e+21"]]}]}}"#
        );
    }

    #[test]
    fn histograms_have_their_own_keys() {
        let histogram = Arc::new(FloatHistogram { count: 1.0, ..FloatHistogram::default() });
        let point = Point::Histogram(Arc::clone(&histogram));
        let element = VectorElement { labels: LabelSet::empty(), ts: 1000, point };
        let shown = r#"[1,{"count":"1","sum":"0"}]"#;
        assert!(body(&outcome(Value::Vector(vec![element]))).contains(&format!(r#""histogram":{shown}"#)));
        let histograms = vec![HistogramSample { ts: 1000, histogram }];
        let series = Series { samples: vec![Sample { ts: 0, value: 2.0 }], histograms, ..Series::default() };
        let both = format!(r#""values":[[0,"2"]],"histograms":[{shown}]"#);
        assert!(body(&outcome(Value::Matrix(vec![series]))).contains(&both));
    }

    #[test]
    fn more_than_ten_warnings_are_summed_up() {
        let mut many = outcome(Value::Vector(vec![]));
        many.warnings = (0..12).map(|i| Warning::new(WarningKind::PromQl, format!("w{i}"))).collect();
        assert!(body(&many).ends_with(r#""w9","2 more warning annotations omitted"]}"#), "{}", body(&many));
    }

    #[test]
    fn warnings_about_missing_data_come_first_and_are_never_omitted() {
        let mut many = outcome(Value::Vector(vec![]));
        many.warnings.push(Warning::new(WarningKind::PromQl, "w"));
        many.warnings.extend((0..12).map(|i| Warning::new(WarningKind::LostFile, format!("lost{i}"))));
        many.warnings.push(Warning::new(WarningKind::Partial, "partial"));

        let body = body(&many);
        assert!(body.contains(r#""warnings":["partial","lost0","#), "{body}");
        assert!(body.ends_with(r#""lost11","1 more warning annotations omitted"]}"#), "{body}");
    }

    #[test]
    fn a_long_response_is_streamed_in_chunks() {
        let samples: Vec<_> = (0..20_000).map(|i| Sample { ts: i * 500, value: i as f64 / 4.0 }).collect();
        let histogram = HistogramSample { ts: 0, histogram: Arc::new(FloatHistogram::default()) };
        let histograms = vec![histogram; 5_000];
        let series = |job: &str| Series {
            labels: LabelSet::from_pairs([("job", job)]),
            samples: samples.clone(),
            histograms: histograms.clone(),
            ..Series::default()
        };
        let long = outcome(Value::Matrix(vec![series("a"), series("b")]));
        let pieces: Vec<_> = Pieces::new(long.clone(), StatsDetail::None).collect();
        assert!(pieces.len() > 10 && pieces.iter().all(|piece| piece.len() < 2 * PIECE_BYTES));
        let whole: serde_json::Value = serde_json::from_str(&body(&long)).unwrap();
        let result = whole["data"]["result"].as_array().unwrap();
        assert_eq!(result.len(), 2);
        for series in result {
            let values = series["values"].as_array().unwrap();
            assert_eq!(values.len(), samples.len());
            assert_eq!(values[19_999], serde_json::json!([9999.5, "4999.75"]));
            assert_eq!(series["histograms"].as_array().unwrap().len(), histograms.len());
        }
    }

    #[test]
    fn labels_may_be_longer_than_a_piece() {
        let long = "x".repeat(2 * PIECE_BYTES);
        let samples = vec![Sample { ts: 0, value: 1.0 }; 3];
        let series = |job: &str| {
            let labels = LabelSet::from_pairs([("job", job)]);
            Series { labels, samples: samples.clone(), ..Series::default() }
        };
        let whole: serde_json::Value =
            serde_json::from_str(&body(&outcome(Value::Matrix(vec![series(&long), series("b")])))).unwrap();
        let lengths: Vec<_> = whole["data"]["result"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["values"].as_array().unwrap().len())
            .collect();
        assert_eq!(lengths, [3, 3]);
    }

    #[test]
    fn exemplars_print_like_samples() {
        let exemplar = Exemplar { labels: LabelSet::from_pairs([("trace", "x")]), value: 6.0, ts: 1_600_096_945_050 };
        assert_eq!(
            String::from_utf8(exemplars_body(&[(LabelSet::from_pairs([("job", "a")]), vec![exemplar])], &[], &[]))
                .unwrap(),
            r#"{"status":"success","data":[{"seriesLabels":{"job":"a"},"exemplars":[{"labels":{"trace":"x"},"value":"6","timestamp":1600096945.050}]}]}"#
        );
    }
}
