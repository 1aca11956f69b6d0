//! Parses the grouping key from the part of a request path that follows `/metrics`.

use std::collections::BTreeMap;

use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, Engine as _, GeneralPurpose, GeneralPurposeConfig};
use pharos_model::labels::{is_legacy_label_name, quote};

use crate::command::Labels;

/// The suffix of a label name whose value is base64-encoded.
const BASE64: &str = "@base64";

/// URL-safe base64 without padding. As in Go, unused trailing bits are ignored.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::RequireNone),
);

/// The reason why a path does not identify a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The path is not a Pushgateway route.
    #[error("404 page not found")]
    NotFound,
    #[error("{0}")]
    Invalid(String),
}

/// Parses the grouping labels from an already percent-decoded path of the form `/job/NAME{/LABEL/VALUE}`.
pub fn group_labels(path: &str) -> Result<Labels, RequestError> {
    let invalid = |text: String| Err(RequestError::Invalid(text));
    let (kind, rest) = path.strip_prefix("/job").and_then(|rest| rest.split_once('/')).ok_or(RequestError::NotFound)?;
    let (job, labels) = match rest.find('/') {
        Some(at) => rest.split_at(at),
        None => (rest, ""),
    };

    let job = match kind {
        "" => job.to_owned(),
        BASE64 => match decode(job) {
            Ok(job) => job,
            Err((read, error)) => {
                return invalid(format!("invalid base64 encoding in job name {}: {error}", quote(&read)));
            }
        },
        _ => return Err(RequestError::NotFound),
    };

    let mut group = split(labels).map_err(RequestError::Invalid)?;
    if job.is_empty() {
        return invalid("job name is required".into());
    }
    group.insert("job".to_owned(), job);
    Ok(group)
}

fn split(labels: &str) -> Result<Labels, String> {
    let mut found = BTreeMap::new();
    if labels.len() <= 1 {
        return Ok(found);
    }

    let parts: Vec<&str> = labels[1..].split('/').collect();
    if !parts.len().is_multiple_of(2) {
        return Err(format!("odd number of components in label string {}", quote(labels)));
    }

    for &[name, value] in parts.as_chunks().0 {
        let bare = name.strip_suffix(BASE64).unwrap_or(name);
        if !is_legacy_label_name(bare) || bare.starts_with("__") {
            return Err(format!("improper label name {}", quote(bare)));
        }

        let value = if bare == name {
            value.to_owned()
        } else {
            decode(value)
                .map_err(|(_, error)| format!("invalid base64 encoding for label {bare}={}: {error}", quote(value)))?
        };
        found.insert(bare.to_owned(), value);
    }

    Ok(found)
}

/// Decodes URL-safe base64, with or without padding. On failure, returns the part that was decoded so far and an error
/// worded as in Go.
fn decode(text: &str) -> Result<String, (String, String)> {
    let bare = text.trim_end_matches('=');
    let bytes = |text: &str| LENIENT.decode(text).expect("it has whole bytes in its alphabet");
    let read = |text: &str| String::from_utf8_lossy(&bytes(text)).into_owned();
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let wrong = bare.bytes().position(|byte| !is_digit(byte));
    // A single trailing character encodes less than one byte.
    let wrong = wrong.or((bare.len() % 4 == 1).then(|| bare.len() - 1));
    match wrong {
        Some(at) => Err((read(&bare[..at / 4 * 4]), format!("illegal base64 data at input byte {at}"))),
        None => String::from_utf8(bytes(bare)).map_err(|_| (read(bare), "it is not UTF-8".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(path: &str) -> Result<String, String> {
        let labels = group_labels(path).map_err(|error| error.to_string())?;
        Ok(labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_path_names_a_group() {
        for (path, labels) in [
            ("/job/a", "job=a"),
            ("/job/a/", "job=a"),
            ("/job/a/instance/x/zone/", "instance=x job=a zone="),
            ("/job/a/job/b", "job=a"),
            ("/job@base64/YS9i/path@base64/L3Zhcg==/empty@base64/=", "empty= job=a/b path=/var"),
        ] {
            assert_eq!(group(path), Ok(labels.into()), "{path}");
        }
    }

    #[test]
    fn invalid_group_paths_are_rejected_as_by_the_pushgateway() {
        for (path, error) in [
            ("", "404 page not found"),
            ("/job", "404 page not found"),
            ("/jobs/a", "404 page not found"),
            ("/job@base64/=", "job name is required"),
            ("/job/a/b", "odd number of components in label string \"/b\""),
            ("/job/a/__b/c", "improper label name \"__b\""),
            ("/job/a/b@base64/_w", "invalid base64 encoding for label b=\"_w\": it is not UTF-8"),
            ("/job/a/b-c/d", "improper label name \"b-c\""),
            ("/job@base64/YWJj!", "invalid base64 encoding in job name \"abc\": illegal base64 data at input byte 4"),
            (
                "/job/a/b@base64/YWJjZ",
                "invalid base64 encoding for label b=\"YWJjZ\": illegal base64 data at input byte 4",
            ),
        ] {
            assert_eq!(group(path), Err(error.into()), "{path}");
        }
    }
}
