//! Interprets a destination's response to decide what happens to the batch.

use std::time::Duration;

use chrono::DateTime;
use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use pharos_config::remote::WriteMessage;
use pharos_model::TimestampMs;

use crate::batch::Counts;

/// The headers in which remote-write 2.0 responses report how much the destination has written.
const SAMPLES_WRITTEN: &str = "x-prometheus-remote-write-samples-written";
const HISTOGRAMS_WRITTEN: &str = "x-prometheus-remote-write-histograms-written";
const EXEMPLARS_WRITTEN: &str = "x-prometheus-remote-write-exemplars-written";

/// The action to take for a batch after the destination has responded to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The destination accepted the batch, except for the samples that it rejected.
    Taken { refused: Counts },
    /// The batch is retried, after the delay that the destination requested, if any.
    Retry { after: Option<Duration> },
    /// The request is too large, so the destination may accept its parts.
    TooLarge,
    /// The destination rejected some of the samples, and does not say whether it has stored the others.
    Invalid,
    /// The batch is not retried.
    Dropped,
    /// The destination does not support this protobuf message.
    UnknownMessage,
}

/// The properties of the sent request that are needed to interpret its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestSummary {
    pub message: WriteMessage,
    pub counts: Counts,
    pub retry_on_429: bool,
    pub now_ms: TimestampMs,
}

pub(crate) fn judge(status: StatusCode, headers: &HeaderMap, sent: RequestSummary) -> Verdict {
    match status {
        status if status.is_success() => match written(headers, sent) {
            Some(Written { any: true, refused }) => Verdict::Taken { refused },
            // A receiver that supports only 1.0 may ignore the unknown fields and still report success.
            _ if sent.counts.samples() > 0 => Verdict::UnknownMessage,
            _ => Verdict::Taken { refused: Counts::default() },
        },
        // Version 2.0 reports how much of a partly rejected request was written.
        StatusCode::BAD_REQUEST if sent.message == WriteMessage::V2 => match written(headers, sent) {
            Some(Written { refused, .. }) => Verdict::Taken { refused },
            None => Verdict::Invalid,
        },
        // A 429 with `Retry-After` is retried even if `retry_on_http_429` is false, because the destination asked for it.
        StatusCode::TOO_MANY_REQUESTS if !sent.retry_on_429 && !headers.contains_key(RETRY_AFTER) => Verdict::Dropped,
        status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            Verdict::Retry { after: retry_after(headers, sent.now_ms) }
        }
        StatusCode::UNSUPPORTED_MEDIA_TYPE if sent.message == WriteMessage::V2 => Verdict::UnknownMessage,
        StatusCode::BAD_REQUEST => Verdict::Invalid,
        StatusCode::PAYLOAD_TOO_LARGE => Verdict::TooLarge,
        _ => Verdict::Dropped,
    }
}

/// The part of a batch that a destination has written.
struct Written {
    any: bool,
    refused: Counts,
}

/// Returns what a response reports as written. Version 1.0 responses need not report it, and count as complete.
fn written(headers: &HeaderMap, sent: RequestSummary) -> Option<Written> {
    if sent.message == WriteMessage::V1 {
        return Some(Written { any: true, refused: Counts::default() });
    }
    let count = |name: &str| headers.get(name)?.to_str().ok()?.trim().parse::<usize>().ok();
    let floats = count(SAMPLES_WRITTEN);
    let histograms = count(HISTOGRAMS_WRITTEN);
    if floats.is_none() && histograms.is_none() {
        return None;
    }
    let exemplars = count(EXEMPLARS_WRITTEN).unwrap_or(0);
    let written = Counts { floats: floats.unwrap_or(0), histograms: histograms.unwrap_or(0), exemplars };
    Some(Written { any: written.samples() > 0 || sent.counts.samples() == 0, refused: sent.counts.without(written) })
}

/// Parses the `Retry-After` header, which holds seconds or a date. A date in the past is ignored.
fn retry_after(headers: &HeaderMap, now_ms: TimestampMs) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let after = match text.parse::<u64>() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => {
            let until_ms = DateTime::parse_from_rfc2822(text).ok()?.timestamp_millis();
            Duration::from_millis(u64::try_from(until_ms.saturating_sub(now_ms)).ok()?)
        }
    };
    Some(after).filter(|after| !after.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTS: Counts = Counts { floats: 3, histograms: 1, exemplars: 0 };
    const TAKEN: Verdict = Verdict::Taken { refused: Counts { floats: 0, histograms: 0, exemplars: 0 } };

    fn verdict(message: WriteMessage, retry_on_429: bool, status: u16, headers: &[(&'static str, &str)]) -> Verdict {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        // 2024-01-01 00:00:00 UTC
        let sent = RequestSummary { message, counts: COUNTS, retry_on_429, now_ms: 1_704_067_200_000 };
        judge(StatusCode::from_u16(status).unwrap(), &headers, sent)
    }

    #[test]
    fn the_response_decides_whether_a_batch_is_retried() {
        let retry = |seconds| Verdict::Retry { after: Some(Duration::from_secs(seconds)) };
        let no_pause = Verdict::Retry { after: None };
        for (retry_on_429, status, retry_after, expected) in [
            (false, 200, None, TAKEN),
            (false, 204, None, TAKEN),
            (false, 302, None, Verdict::Dropped),
            (false, 400, None, Verdict::Invalid),
            (false, 401, None, Verdict::Dropped),
            (false, 404, None, Verdict::Dropped),
            (false, 413, None, Verdict::TooLarge),
            (false, 415, None, Verdict::Dropped),
            (false, 429, None, Verdict::Dropped),
            (false, 429, Some("5"), retry(5)),
            (true, 429, Some("5"), retry(5)),
            (true, 429, None, no_pause),
            (false, 500, None, no_pause),
            (false, 503, Some("120"), retry(120)),
            (false, 503, Some("Mon, 01 Jan 2024 00:00:07 GMT"), retry(7)),
            (false, 503, Some("Sun, 31 Dec 2023 23:59:59 GMT"), no_pause),
            (false, 503, Some("0"), no_pause),
            (false, 503, Some("soon"), no_pause),
        ] {
            let headers: Vec<_> = retry_after.into_iter().map(|value| ("retry-after", value)).collect();
            assert_eq!(verdict(WriteMessage::V1, retry_on_429, status, &headers), expected, "{status} {retry_after:?}");
        }
    }

    #[test]
    fn version_2_responses_report_how_much_was_written() {
        let refused = |floats, histograms| Verdict::Taken { refused: Counts { floats, histograms, exemplars: 0 } };
        for (floats, histograms, expected) in [
            (Some("3"), Some("1"), TAKEN),
            (Some("2"), Some("1"), refused(1, 0)),
            (Some("3"), None, refused(0, 1)),
            (Some("0"), Some("0"), Verdict::UnknownMessage),
            (None, None, Verdict::UnknownMessage),
        ] {
            let headers = [(SAMPLES_WRITTEN, floats), (HISTOGRAMS_WRITTEN, histograms)];
            let headers: Vec<_> = headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            assert_eq!(verdict(WriteMessage::V2, false, 200, &headers), expected, "{floats:?} {histograms:?}");
        }
        assert_eq!(verdict(WriteMessage::V2, false, 415, &[]), Verdict::UnknownMessage);
        assert_eq!(verdict(WriteMessage::V2, false, 400, &[]), Verdict::Invalid);
        assert_eq!(verdict(WriteMessage::V2, false, 400, &[(SAMPLES_WRITTEN, "1")]), refused(2, 1));
    }
}
