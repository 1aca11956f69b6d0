//! Encodes series as in a `prometheus.WriteRequest`, extended with the start timestamps that [`crate::receive`]
//! accepts.

use pharos_model::binary::{self, varint_len};

use pharos_model::TimestampMs;

use crate::receive::request::DELTA_ID;
use crate::wire::{put_bytes, put_fixed64, put_varint};

/// The offset of the value in an encoded sample field. It follows the field's tag and length, and the value's own tag.
const VALUE_AT: usize = 3;

/// Appends one label field.
pub(super) fn put_label(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    let field = |text: &[u8]| 1 + varint_len(text.len() as u64) + text.len();
    out.push(1 << 3 | 2);
    binary::put_varint(out, (field(name) + field(value)) as u64);
    put_bytes(out, 1, name);
    put_bytes(out, 2, value);
}

/// Appends a series, given as several slices of label fields and its remaining fields.
pub(super) fn put_series(out: &mut Vec<u8>, labels: &[&[u8]], content: &[u8]) {
    out.push(1 << 3 | 2);
    binary::put_varint(out, (labels.iter().map(|labels| labels.len()).sum::<usize>() + content.len()) as u64);
    labels.iter().for_each(|labels| out.extend_from_slice(labels));
    out.extend_from_slice(content);
}

pub(super) fn put_double(out: &mut Vec<u8>, field: u32, value: f64) {
    put_fixed64(out, field, value.to_bits());
}

pub(super) fn put_delta_id(out: &mut Vec<u8>, id: Option<u64>) {
    if let Some(id) = id {
        put_fixed64(out, DELTA_ID, id);
    }
}

/// An encoded sample field that holds the timestamps of one point. It is reused for all samples of that point.
#[derive(Debug, Default)]
pub(super) struct SampleField(Vec<u8>);

impl SampleField {
    pub(super) fn set_times(&mut self, ts: TimestampMs, start: TimestampMs) {
        self.0.clear();
        self.0.extend([2 << 3 | 2, 0, 1 << 3 | 1, 0, 0, 0, 0, 0, 0, 0, 0]);
        put_varint(&mut self.0, 2, ts as u64);
        if start != 0 {
            put_varint(&mut self.0, 3, start as u64);
        }
        self.0[1] = self.0.len() as u8 - 2;
    }

    /// Adds the field with the ID of a delta, until the times are set again.
    pub(super) fn set_delta_id(&mut self, id: Option<u64>) {
        put_delta_id(&mut self.0, id);
    }

    pub(super) fn with_value(&mut self, value: f64) -> &[u8] {
        self.0[VALUE_AT..VALUE_AT + 8].copy_from_slice(&value.to_le_bytes());
        &self.0
    }
}
