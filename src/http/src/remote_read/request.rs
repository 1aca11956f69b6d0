//! Parses remote read requests.

use pharos_ingest::compression::{BodyError, BodyLimits, snappy_block};
use pharos_model::matcher::MatchOp;
use pharos_model::{LabelSet, Matcher, TimeRange};
use pharos_remote_read::message::{LabelMatcher, Query, ReadRequest};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Maximum size of a request, before and after decompression.
pub(super) const BODY_BYTES_MAX: usize = 32 << 20;

pub(super) const BODY_LIMITS: BodyLimits =
    BodyLimits { compressed_bytes_max: BODY_BYTES_MAX, decompressed_bytes_max: BODY_BYTES_MAX };
/// Maximum numbers of queries, of matchers in all queries, and of bytes in the list of accepted response types.
const QUERIES_MAX: usize = 1_000;
const MATCHERS_MAX: usize = 100_000;
const RESPONSE_TYPES_BYTES_MAX: usize = 1_000;

/// The reason why a request is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("protobuf: {0}")]
    Protobuf(#[from] prost::DecodeError),
    #[error(
        "server does not support any of the requested response types: {0:?}; supported: SAMPLES, STREAMED_XOR_CHUNKS"
    )]
    ResponseTypes(Vec<i32>),
    #[error("invalid matcher type")]
    MatcherType,
    #[error("{0}")]
    Regex(String),
    #[error("request has more than {max} {what}, the limit of one request")]
    TooMany { what: &'static str, max: usize },
}

/// The encoding of the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseType {
    /// All samples in one message.
    Samples,
    /// A stream of encoded chunks, series by series.
    Chunks,
}

/// A decompressed and validated request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) response_type: ResponseType,
    pub(super) queries: Vec<Selection>,
}

/// One query of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) matchers: Vec<Matcher>,
    /// The time range, inclusive at both ends.
    pub(super) range: TimeRange,
    /// Whether the client wants only the labels of the series.
    pub(super) only_labels: bool,
}

impl Request {
    /// Parses a request body. `external` holds the external labels, which stored series do not carry.
    pub(super) fn read(body: &[u8], external: &LabelSet) -> Result<Self, RequestError> {
        let mut buffer = Vec::new();
        let message = snappy_block(body, &BODY_LIMITS, &mut buffer)?;
        check_counts(message)?;
        let request = ReadRequest::decode(message)?;
        let response_type = response_type(&request.accepted_response_types)?;
        let queries: Result<Vec<_>, _> =
            request.queries.into_iter().map(|query| Selection::of(query, external)).collect();
        Ok(Self { response_type, queries: queries? })
    }
}

/// Counts the entries of a request before it is decoded, because an empty one takes two bytes in the message and about
/// a hundred in memory.
fn check_counts(message: &[u8]) -> Result<(), RequestError> {
    let check = |count, what, max| if count > max { Err(RequestError::TooMany { what, max }) } else { Ok(()) };
    let mut queries = 0;
    let mut matchers = 0;
    let mut type_bytes = 0;
    each_field(message, |number, query| match number {
        1 => {
            queries += 1;
            check(queries, "queries", QUERIES_MAX)?;
            each_field(query, |number, _| {
                matchers += usize::from(number == 3);
                check(matchers, "matchers", MATCHERS_MAX)
            })
        }
        2 => {
            type_bytes += query.len();
            check(type_bytes, "bytes of response types", RESPONSE_TYPES_BYTES_MAX)
        }
        _ => Ok(()),
    })
}

/// Calls `take` with the number and the encoded value of each field of a protobuf message.
fn each_field(
    mut message: &[u8],
    mut take: impl FnMut(u32, &[u8]) -> Result<(), RequestError>,
) -> Result<(), RequestError> {
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message)?;
        let rest = message;
        skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        let mut value = &rest[..rest.len() - message.len()];
        if wire_type == WireType::LengthDelimited {
            decode_varint(&mut value)?;
        }
        take(number, value)?;
    }
    Ok(())
}

/// Returns the first accepted response type that is supported.
fn response_type(accepted: &[i32]) -> Result<ResponseType, RequestError> {
    if accepted.is_empty() {
        return Ok(ResponseType::Samples);
    }
    let known = accepted.iter().find_map(|number| match number {
        0 => Some(ResponseType::Samples),
        1 => Some(ResponseType::Chunks),
        _ => None,
    });
    known.ok_or_else(|| RequestError::ResponseTypes(accepted.to_vec()))
}

impl Selection {
    fn of(query: Query, external: &LabelSet) -> Result<Self, RequestError> {
        let matchers: Result<Vec<_>, _> =
            query.matchers.into_iter().map(|matcher| matcher_of(matcher, external)).collect();
        Ok(Self {
            matchers: matchers?,
            range: TimeRange::new(query.start_timestamp_ms, query.end_timestamp_ms),
            only_labels: query.hints.is_some_and(|hints| hints.func == "series"),
        })
    }
}

/// Converts a matcher. An equality matcher that matches an external label becomes a matcher for series without that
/// label.
fn matcher_of(matcher: LabelMatcher, external: &LabelSet) -> Result<Matcher, RequestError> {
    let LabelMatcher { r#type, name, value } = matcher;
    let op = match r#type {
        0 if external.get(&name) == Some(value.as_str()) => return Ok(Matcher::equal(name, "")),
        0 => MatchOp::Equal,
        1 => MatchOp::NotEqual,
        2 => MatchOp::Regex,
        3 => MatchOp::NotRegex,
        _ => return Err(RequestError::MatcherType),
    };
    Matcher::new(op, name, value).map_err(|error| RequestError::Regex(error.to_string()))
}

#[cfg(test)]
mod tests {
    use pharos_remote_read::message::ReadHints;

    use super::*;

    fn read(request: &ReadRequest) -> Result<Request, String> {
        let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap();
        Request::read(&body, &LabelSet::from_pairs([("zone", "a")])).map_err(|error| error.to_string())
    }

    fn matching(r#type: i32, name: &str, value: &str) -> ReadRequest {
        let matchers = vec![LabelMatcher { r#type, name: name.into(), value: value.into() }];
        let query = Query { start_timestamp_ms: 1, end_timestamp_ms: 2, matchers, hints: None };
        ReadRequest { queries: vec![query], accepted_response_types: Vec::new() }
    }

    #[test]
    fn the_first_known_response_type_is_used() {
        let types = |accepted: &[i32]| {
            let request = ReadRequest { accepted_response_types: accepted.to_vec(), ..ReadRequest::default() };
            read(&request).map(|request| request.response_type)
        };
        assert_eq!(types(&[]), Ok(ResponseType::Samples));
        assert_eq!(types(&[7, 1, 0]), Ok(ResponseType::Chunks));
        assert_eq!(types(&[0, 1]), Ok(ResponseType::Samples));
        let refused =
            "server does not support any of the requested response types: [7]; supported: SAMPLES, STREAMED_XOR_CHUNKS";
        assert_eq!(types(&[7]), Err(refused.into()));
    }

    #[test]
    fn external_labels_are_not_matched_against_stored_series() {
        let matcher =
            |r#type, value| read(&matching(r#type, "zone", value)).unwrap().queries.remove(0).matchers.remove(0);
        assert_eq!(matcher(0, "a"), Matcher::equal("zone", ""));
        assert_eq!(matcher(0, "b"), Matcher::equal("zone", "b"));
        assert_eq!(matcher(1, "a"), Matcher::new(MatchOp::NotEqual, "zone", "a").unwrap());
        assert_eq!(matcher(2, "a"), Matcher::new(MatchOp::Regex, "zone", "a").unwrap());
    }

    #[test]
    fn a_reader_may_want_to_know_the_series_alone() {
        let only_labels = |func: &str| {
            let mut request = matching(0, "a", "b");
            request.queries[0].hints = Some(ReadHints { func: func.into(), ..ReadHints::default() });
            read(&request).unwrap().queries[0].only_labels
        };
        assert!(only_labels("series") && !only_labels("rate"));
    }

    #[test]
    fn broken_requests_are_refused() {
        assert_eq!(read(&matching(4, "a", "b")).unwrap_err(), "invalid matcher type");
        assert!(read(&matching(2, "a", "(")).unwrap_err().contains("missing closing )"));
        let error = |body: &[u8]| Request::read(body, &LabelSet::empty()).unwrap_err().to_string();
        assert_eq!(error(b""), "snappy: snappy: corrupt input (empty)");
        assert!(error(&snap::raw::Encoder::new().compress_vec(&[0x0a, 9]).unwrap()).starts_with("protobuf: "));
    }
}
