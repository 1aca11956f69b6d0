//! Parses query responses.

use serde_json::Value;

use crate::history::Sample;

/// A marker that replaces a value that no writer could have sent.
const FOREIGN_VALUE: i64 = i64::MIN;

/// A successful query response.
#[derive(Clone, Debug)]
pub struct Reading {
    result: Value,
    /// Whether the response has warnings, which mark it as possibly incomplete.
    flagged: bool,
}

impl Reading {
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let mut response: Value = serde_json::from_slice(text).map_err(|error| format!("not JSON: {error}"))?;
        if response["status"] != "success" {
            return Err(format!("no success: {}", String::from_utf8_lossy(text)));
        }
        let flagged = response["warnings"].as_array().is_some_and(|warnings| !warnings.is_empty());
        Ok(Self { result: response["data"]["result"].take(), flagged })
    }

    /// Returns the samples of a matrix result, and whether the response is flagged.
    pub fn into_samples(self) -> Result<(Vec<Sample>, bool), String> {
        let mut samples = Vec::new();
        for series in self.result.as_array().ok_or("no matrix")? {
            let number = series["metric"]["series"].as_str().and_then(|text| text.parse().ok());
            let number = number.ok_or_else(|| format!("unexpected series: {}", series["metric"]))?;
            for point in series["values"].as_array().ok_or("no values")? {
                samples.push(sample(number, point).ok_or_else(|| format!("not a sample: {point}"))?);
            }
        }
        Ok((samples, self.flagged))
    }

    /// Returns the labels and the value of each element of a vector result. The value is `None` unless it is an integer.
    pub fn vector(&self) -> impl Iterator<Item = (&Value, Option<i64>)> {
        let elements = self.result.as_array().into_iter().flatten();
        elements.map(|element| (&element["metric"], element["value"][1].as_str().and_then(|text| text.parse().ok())))
    }

    /// Returns the single value of a vector result, or 0 if it is empty, and whether the response is flagged.
    pub fn into_count(self) -> Result<(u64, bool), String> {
        let vector = self.result.as_array().ok_or("no vector")?;
        let count = match vector.as_slice() {
            [] => 0,
            [one] => one["value"][1].as_str().and_then(|text| text.parse().ok()).ok_or("no number")?,
            more => return Err(format!("{} results instead of one", more.len())),
        };
        Ok((count, self.flagged))
    }
}

fn sample(series: u32, point: &Value) -> Option<Sample> {
    let ts_ms = (point[0].as_f64()? * 1000.0).round() as i64;
    let value: f64 = point[1].as_str()?.parse().ok()?;
    // All values that writers send are integers that a double represents exactly.
    let whole = value.fract() == 0.0 && value.abs() < 9e15;
    Some(Sample { series, ts_ms, value: if whole { value as i64 } else { FOREIGN_VALUE } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_matrix_gives_exact_samples() {
        let text = br#"{"status":"success","data":{"resultType":"matrix","result":[
            {"metric":{"series":"7"},"values":[[1700000000.123,"4294967297"],[1700000000.124,"0.5"]]}]}}"#;
        let (samples, flagged) = Reading::parse(text).unwrap().into_samples().unwrap();
        let first = Sample { series: 7, ts_ms: 1_700_000_000_123, value: 4_294_967_297 };
        assert_eq!(samples, [first, Sample { series: 7, ts_ms: 1_700_000_000_124, value: FOREIGN_VALUE }]);
        assert!(!flagged);
    }

    #[test]
    fn warnings_flag_a_response_and_an_error_status_fails() {
        let text = br#"{"status":"success","warnings":["n2 is away"],"data":{"result":[{"value":[1,"5"]}]}}"#;
        assert_eq!(Reading::parse(text).unwrap().into_count(), Ok((5, true)));
        assert!(Reading::parse(br#"{"status":"error"}"#).is_err());
    }
}
