//! Encoders for the few protobuf field types that remote write uses. As in proto3, fields with their default value are
//! omitted.

use pharos_model::binary::{put_varint, varint_len, zigzag};

#[inline]
pub(super) fn put_tag(out: &mut Vec<u8>, field: u32, wire_type: u32) {
    put_varint(out, u64::from(field << 3 | wire_type));
}

#[inline]
pub(super) fn put_integer(out: &mut Vec<u8>, field: u32, value: u64) {
    if value != 0 {
        put_tag(out, field, 0);
        put_varint(out, value);
    }
}

pub(super) fn put_signed(out: &mut Vec<u8>, field: u32, value: i64) {
    put_integer(out, field, zigzag(value));
}

/// Appends a double. It is omitted only if all its bits are 0, so -0 is written.
#[inline]
pub(super) fn put_double(out: &mut Vec<u8>, field: u32, value: f64) {
    if value.to_bits() != 0 {
        put_tag(out, field, 1);
        out.extend_from_slice(&value.to_bits().to_le_bytes());
    }
}

#[inline]
pub(super) fn put_bytes(out: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    put_tag(out, field, 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(super) fn put_doubles(out: &mut Vec<u8>, field: u32, values: &[f64]) {
    if !values.is_empty() {
        put_tag(out, field, 2);
        put_varint(out, values.len() as u64 * 8);
        values.iter().for_each(|value| out.extend_from_slice(&value.to_bits().to_le_bytes()));
    }
}

pub(super) fn put_integers(out: &mut Vec<u8>, field: u32, values: impl Iterator<Item = u64> + Clone) {
    let length: usize = values.clone().map(varint_len).sum();
    if length > 0 {
        put_tag(out, field, 2);
        put_varint(out, length as u64);
        values.for_each(|value| put_varint(out, value));
    }
}
