//! Masks what may be a credential in a response of the API.
//!
//! A node shows some URLs, parameters and headers to its operator, and one of an older release shows most of them. The
//! archive goes to other people, so all are masked here.

use pharos_model::redact;
use serde_json::Value;

const MASK: &str = "<secret>";
/// The keys whose values are sent with requests, under names that only the user knows.
const SENT_VALUES: [&str; 6] =
    ["claims", "endpoint_params", "headers", "http_headers", "params", "proxy_connect_header"];
/// The prefix of the labels that become parameters of a scrape.
const PARAMETER_LABEL: &str = "__param_";

pub(super) fn masked(mut value: Value) -> Value {
    mask(&mut value, false);
    value
}

fn mask(value: &mut Value, is_secret: bool) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| mask(item, is_secret)),
        Value::Object(fields) => {
            let target = fields.get("target_label").and_then(Value::as_str);
            let sets_parameter = target.is_some_and(|label| label.starts_with(PARAMETER_LABEL));
            for (key, value) in fields {
                let is_parameter = key.starts_with(PARAMETER_LABEL) || (sets_parameter && key == "replacement");
                mask(value, is_secret || is_parameter || SENT_VALUES.contains(&key.as_str()));
            }
        }
        _ if is_secret => *value = MASK.into(),
        Value::String(text) if is_address(text) => *text = redact::url(text),
        Value::String(text) => *text = redact::urls_in(text).into_owned(),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns whether a text may be an address with credentials and without a scheme, such as `user:password@host`.
fn is_address(text: &str) -> bool {
    text.contains('@') && !text.contains(|c: char| c.is_whitespace() || c == '{')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn whatever_is_sent_with_a_request_is_masked() {
        let job = json!({
            "params": {"key": ["s3cret", 53]},
            "static_configs": [{"targets": ["u:s3cret@host:80"], "labels": {"__param_key": "s3cret", "team": "a"}}],
            "relabel_configs": [{"target_label": "__param_key", "replacement": "s3cret"}],
            "proxy_url": "http://proxy/?token=s3cret",
            "error": "cannot reach https://s3cret@host/path: refused",
        });
        let text = masked(job).to_string();
        assert!(!text.contains("s3cret") && !text.contains("53"), "{text}");
        assert!(["host:80", r#""team":"a""#, "/path: refused"].iter().all(|kept| text.contains(kept)), "{text}");
    }

    #[test]
    fn queries_stay_readable() {
        let queries = json!(["up @ 100", r#"up{a=~"b?c@d"}"#, "job:up:sum"]);
        assert_eq!(masked(queries.clone()), queries);
    }
}
