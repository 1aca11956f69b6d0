//! Finds the series of HA pairs in a request, and summarizes the samples of each server.

use std::collections::BTreeMap;
use std::ops::Range;

use pharos_model::TimestampMs;
use twox_hash::XxHash3_64;

use crate::ha::{Sent, Settings};
use crate::receive::{DecodeOptions, WriteError};
use crate::wire::{BYTES, EntryLimit, Reader, Tag, VARINT, WireError, label_pair};

/// The field number of a request's series, and the field numbers of a series.
pub(super) const TIMESERIES: u32 = 1;
const LABELS: u32 = 1;
const SAMPLES: u32 = 2;
pub(super) const EXEMPLARS: u32 = 3;
pub(super) const HISTOGRAMS: u32 = 4;
/// Each sender may need a record in a Raft log.
const SENDERS: EntryLimit = EntryLimit { what: "HA replicas", max: 1_000 };

#[derive(Debug, Default)]
pub(in crate::receive) struct Survey {
    pub senders: Vec<Sender>,
    pub(super) series: Vec<HaSeries>,
}

/// One server of a pair. A request has several if a proxy has merged their samples.
#[derive(Debug)]
pub(in crate::receive) struct Sender {
    pub cluster: String,
    pub replica: String,
    pub sent: Sent,
}

/// A series with both HA labels. The positions are offsets in the body.
#[derive(Debug)]
pub(super) struct HaSeries {
    pub at: usize,
    pub fields: Range<usize>,
    pub replica_label_at: usize,
    /// An index into [`Survey::senders`].
    pub sender: usize,
    pub hash: u64,
    pub newest_ms: TimestampMs,
    /// The time that its delta covers, or 0 if that is unknown. Each delta is encoded as a series of its own.
    pub interval_ms: i64,
}

struct Found<'b> {
    cluster: &'b str,
    replica: &'b str,
    replica_label_at: usize,
    /// The hash of the labels other than the replica label.
    hash: u64,
}

impl Survey {
    pub(super) fn of(
        body: &[u8],
        options: DecodeOptions<'_>,
        settings: &Settings,
        is_delta: bool,
        now_ms: TimestampMs,
        ts_max: TimestampMs,
    ) -> Result<Self, WriteError> {
        let mut survey = Self::default();
        let mut numbers = BTreeMap::new();
        let mut meter = options.memory.meter();
        let series_limit = EntryLimit { what: "series", max: options.limits.series_max };

        let mut request = Reader::new(body);
        while let Some(tag) = request.tag()? {
            if tag.field != TIMESERIES {
                request.skip(tag)?;
                continue;
            }

            tag.expect(BYTES)?;
            let message = request.message(TIMESERIES)?;
            let Some(found) = read_labels(message, settings)? else { continue };
            let Found { cluster, replica, replica_label_at, hash } = found;

            let sender = *numbers.entry((cluster, replica)).or_insert(survey.senders.len());
            if sender == survey.senders.len() {
                meter.add(cluster.len() + replica.len())?;
                SENDERS.push(
                    &mut survey.senders,
                    Sender { cluster: cluster.into(), replica: replica.into(), sent: Sent::new(now_ms) },
                )?;
            }

            let mut fields = message;
            let mut newest_ms = TimestampMs::MIN;
            let mut interval_ms = 0;
            fields.skip_run(LABELS)?;
            while let Some(tag) = fields.tag()? {
                let times = read_times(&mut fields, tag)?;
                if let Some(Times { ts, start_ms }) = times.filter(|it| tag.field != EXEMPLARS && it.ts <= ts_max) {
                    let sent = &mut survey.senders[sender].sent;
                    if is_delta {
                        interval_ms = if (1..ts).contains(&start_ms) { ts - start_ms } else { 0 };
                        sent.add_delta(interval_ms);
                    }
                    newest_ms = newest_ms.max(ts);
                    sent.add(ts, hash);
                }
            }

            meter.add(size_of::<HaSeries>())?;
            let fields = message.position()..message.end();
            let series = HaSeries { at: tag.at, fields, replica_label_at, sender, hash, newest_ms, interval_ms };
            series_limit.push(&mut survey.series, series)?;
        }

        Ok(survey)
    }
}

/// Returns `None` unless the series has both HA labels. Repeated or invalid ones are left for the decoder to reject.
fn read_labels<'b>(mut fields: Reader<'b>, settings: &Settings) -> Result<Option<Found<'b>>, WireError> {
    let mut found = Found { cluster: "", replica: "", replica_label_at: 0, hash: 0 };
    let mut ha_labels = 0;
    let start = fields.position();
    let mut replica_label_end = start;
    let mut labels_end = start;
    while let Some(tag) = fields.tag()? {
        if tag.field == LABELS {
            tag.expect(BYTES)?;
            let (name, value) = label_pair(fields.message(LABELS)?)?;
            labels_end = fields.position();
            if name == settings.cluster_label.as_bytes() {
                found.cluster = std::str::from_utf8(value).unwrap_or_default();
                ha_labels += 1;
            } else if name == settings.replica_label.as_bytes() {
                (found.replica, found.replica_label_at) = (std::str::from_utf8(value).unwrap_or_default(), tag.at);
                replica_label_end = labels_end;
                ha_labels += 1;
            }
        } else {
            fields.skip(tag)?;
        }
    }

    if ha_labels != 2 || found.cluster.is_empty() || found.replica.is_empty() {
        return Ok(None);
    }
    let before = XxHash3_64::oneshot(fields.slice(start, found.replica_label_at));
    found.hash = XxHash3_64::oneshot_with_seed(before, fields.slice(replica_label_end, labels_end));
    Ok(Some(found))
}

#[derive(Clone, Copy, Default)]
pub(super) struct Times {
    pub ts: TimestampMs,
    /// The start timestamp, or 0.
    start_ms: TimestampMs,
}

/// Consumes a field of a series. Returns its times if it is a sample, an exemplar or a histogram.
pub(super) fn read_times(series: &mut Reader<'_>, tag: Tag) -> Result<Option<Times>, WireError> {
    let (timestamp_field, start_field) = match tag.field {
        SAMPLES => (2, Some(3)),
        EXEMPLARS => (3, None),
        HISTOGRAMS => (15, Some(17)),
        _ => return series.skip(tag).map(|()| None),
    };

    tag.expect(BYTES)?;
    let mut fields = series.message(tag.field)?;
    let mut times = Times::default();
    while let Some(tag) = fields.tag()? {
        if tag.field == timestamp_field {
            tag.expect(VARINT)?;
            times.ts = fields.varint()? as TimestampMs;
        } else if Some(tag.field) == start_field && tag.wire_type == VARINT {
            times.start_ms = fields.varint()? as TimestampMs;
        } else {
            fields.skip(tag)?;
        }
    }
    Ok(Some(times))
}
