//! Decodes the responses of the Prometheus query API. One that is cut off is not valid JSON, and so is never used.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_http_client::SentSecrets;
use pharos_model::labels::LABEL_BYTES_MAX;
use pharos_model::{LabelSet, Sample, TimestampMs, redact};
use pharos_query::view::{SourceError, SourceResponse};
use pharos_query::{HistogramSample, Series, Warning};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::histogram::{ExactHistogram, Float};
use super::listed_buckets::{ListedBucket, reconstruct};

/// Maximum number of characters of a source's error that are passed on.
const ERROR_CHARS_MAX: usize = 1_000;

#[derive(Deserialize)]
struct Envelope<T> {
    status: String,
    data: Option<T>,
    error: Option<String>,
    warnings: Option<Vec<String>>,
    infos: Option<Vec<String>>,
    /// VictoriaMetrics sets it if some of its nodes did not respond.
    #[serde(rename = "isPartial")]
    is_partial: Option<bool>,
}

#[derive(Deserialize)]
struct QueryData {
    #[serde(rename = "resultType")]
    result_type: String,
    result: Option<Vec<Converted>>,
}

/// A series, or the reason why it cannot be used. It is converted at once, because an [`Element`] is much larger.
#[derive(Deserialize)]
#[serde(from = "Element")]
struct Converted(Result<Series, String>);

impl From<Element> for Converted {
    fn from(element: Element) -> Self {
        Self(series_of(element))
    }
}

/// An element of a vector, or a series of a matrix. Times are in seconds.
#[derive(Deserialize)]
struct Element {
    metric: Labels,
    value: Option<(f64, Float)>,
    values: Option<Vec<(f64, Float)>>,
    histogram: Option<(f64, Histogram)>,
    histograms: Option<Vec<(f64, Histogram)>>,
}

/// The labels of a series. They are converted at once, because a map takes many times the memory of its JSON.
#[derive(Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
pub(super) struct Labels(pub LabelSet);

impl TryFrom<BTreeMap<String, String>> for Labels {
    type Error = &'static str;

    fn try_from(pairs: BTreeMap<String, String>) -> Result<Self, Self::Error> {
        if pairs.iter().any(|(name, value)| name.is_empty() || name.len().max(value.len()) > LABEL_BYTES_MAX) {
            return Err("a label has no name, or is too long");
        }
        Ok(Self(LabelSet::from_pairs(pairs)))
    }
}

/// It has either the exact form, or the usual fields.
#[derive(Deserialize)]
struct Histogram {
    exact: Option<Box<ExactHistogram>>,
    count: Option<Float>,
    sum: Option<Float>,
    buckets: Option<Vec<ListedBucket>>,
}

pub(super) fn query(body: &[u8], secrets: &SentSecrets) -> Result<SourceResponse, SourceError> {
    let Envelope { data, warnings, infos, .. } = envelope::<QueryData>(body, secrets)?;
    let Some(data) = data.filter(|data| matches!(data.result_type.as_str(), "vector" | "matrix")) else {
        return Err(SourceError::Unavailable("its response has no vector or matrix".to_owned()));
    };
    let series = data.result.unwrap_or_default().into_iter().map(|it| it.0).collect::<Result<Vec<_>, _>>();
    let series = series.map_err(SourceError::Refused)?;
    let response = SourceResponse { series, warnings: classified(warnings, secrets), infos: masked(infos, secrets) };
    response.if_complete().map_err(|error| match error {
        SourceError::Unavailable(problem) => SourceError::Unavailable(quote(problem.as_bytes(), secrets)),
        error => error,
    })
}

/// The kind is found from the text, so that is masked only afterwards.
fn classified(warnings: Option<Vec<String>>, secrets: &SentSecrets) -> Vec<Warning> {
    let warnings = warnings.into_iter().flatten().map(Warning::from_other_server);
    warnings.map(|warning| Warning::new(warning.kind, secrets.mask(&warning.text))).collect()
}

fn masked(infos: Option<Vec<String>>, secrets: &SentSecrets) -> Vec<String> {
    infos.iter().flatten().map(|text| secrets.mask(text)).collect()
}

/// Returns the list of a lookup, and its warnings.
pub(super) fn list<T: DeserializeOwned>(
    body: &[u8],
    secrets: &SentSecrets,
) -> Result<(Vec<T>, Vec<Warning>), SourceError> {
    let Envelope { data, warnings, .. } = envelope::<Vec<T>>(body, secrets)?;
    Ok((data.unwrap_or_default(), classified(warnings, secrets)))
}

/// Returns the error for a response whose status is not 200.
pub(super) fn failure(status: u16, body: &[u8], secrets: &SentSecrets) -> SourceError {
    let error = serde_json::from_slice::<Envelope<serde::de::IgnoredAny>>(body).ok().and_then(|it| it.error);
    // The page of a gateway may repeat credentials that a proxy has added, which this node cannot mask.
    if error.is_none() && matches!(status, 401 | 403 | 407) {
        return SourceError::Unavailable(format!("status {status}: access was denied"));
    }
    let text = quote(error.as_ref().map_or(body, String::as_bytes), secrets);
    match status {
        400 | 422 => SourceError::Refused(text),
        _ => SourceError::Unavailable(format!("status {status}: {text}")),
    }
}

/// The readers of a view must not learn the credentials of its sources.
fn quote(text: &[u8], secrets: &SentSecrets) -> String {
    redact::urls_in(&secrets.quote(text.trim_ascii(), ERROR_CHARS_MAX)).into_owned()
}

fn envelope<T: DeserializeOwned>(body: &[u8], secrets: &SentSecrets) -> Result<Envelope<T>, SourceError> {
    let envelope: Envelope<T> = serde_json::from_slice(body).map_err(|error| {
        SourceError::Unavailable(format!("its response is invalid: {}", quote(error.to_string().as_bytes(), secrets)))
    })?;
    if envelope.status != "success" {
        return Err(failure(200, body, secrets));
    }
    if envelope.is_partial == Some(true) {
        return Err(SourceError::Unavailable("its response is partial".to_owned()));
    }
    Ok(envelope)
}

fn series_of(element: Element) -> Result<Series, String> {
    let ms = |seconds: f64| (seconds * 1000.0).round() as TimestampMs;
    let labels = element.metric.0;
    let floats = element.value.into_iter().chain(element.values.unwrap_or_default());
    let samples = floats.map(|(at, value)| Sample { ts: ms(at), value: value.0 }).collect();

    let mut histograms = Vec::new();
    for (at, histogram) in element.histogram.into_iter().chain(element.histograms.unwrap_or_default()) {
        let decoded = match histogram {
            Histogram { exact: Some(exact), .. } => Some(exact.decode()?),
            Histogram { count: Some(count), sum: Some(sum), buckets, .. } => {
                reconstruct(count.0, sum.0, &buckets.unwrap_or_default())
            }
            _ => None,
        };

        let Some(histogram) = decoded else {
            return Err(format!(
                "it returns {labels} as a native histogram whose buckets do not show an exponential schema: \
                 keep the view's label until a function has turned the histogram into a float"
            ));
        };
        histograms.push(HistogramSample { ts: ms(at), histogram: Arc::new(histogram) });
    }
    Ok(Series { labels, samples, histograms, ..Series::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESULT: &str = r#""status":"success","data":{"resultType":"matrix","result":[{"metric":{"a":"b"},"values":[[-1.001,"+Inf"]]}]}"#;

    fn query(body: &[u8]) -> Result<SourceResponse, SourceError> {
        super::query(body, &SentSecrets::default())
    }

    #[test]
    fn only_a_whole_and_complete_response_is_used() {
        let whole = format!(r#"{{{RESULT},"warnings":["PromQL warning: x"]}}"#);
        let series = query(whole.as_bytes()).unwrap().series;
        assert_eq!(series[0].samples, [Sample { ts: -1_001, value: f64::INFINITY }]);
        assert!((0..whole.len()).all(|end| query(&whole.as_bytes()[..end]).is_err()));
        for more in [r#""isPartial":true"#, r#""warnings":["store 10.0.0.1 is down"]"#] {
            let outcome = query(format!("{{{RESULT},{more}}}").as_bytes());
            assert!(matches!(outcome, Err(SourceError::Unavailable(_))), "{more}");
        }
    }

    #[test]
    fn a_label_that_no_series_can_have_is_an_error() {
        for (name, value) in [("", "b".to_owned()), ("a", "b".repeat(LABEL_BYTES_MAX + 1))] {
            let body = format!("{{{RESULT}}}").replace(r#""a":"b""#, &format!(r#""{name}":"{value}""#));
            assert!(matches!(query(body.as_bytes()), Err(SourceError::Unavailable(_))), "{name}");
        }
    }

    #[test]
    fn a_histogram_whose_layout_is_ambiguous_is_refused() {
        let element = r#"{"metric":{},"histogram":[1,{"count":"1","sum":"1","buckets":[[0,"1","2","1"]]}]}"#;
        let body = format!(r#"{{"status":"success","data":{{"resultType":"vector","result":[{element}]}}}}"#);
        assert!(matches!(query(body.as_bytes()), Err(SourceError::Refused(_))));
        let finer = body.replace(r#""2""#, r#""1.0905077326652577""#);
        assert_eq!(query(finer.as_bytes()).unwrap().series[0].histograms[0].histogram.schema, 3);
    }
}
