//! The byte encoding of histograms in the WAL, chunks and data files. A histogram is encoded either in full or as a
//! delta from the previous one.
//!
//! `docs/format/histogram.md` describes the format. Equal histograms have equal encodings. Decoding is bounded by the
//! available bytes and returns errors instead of panicking. A full histogram is validated when it is decoded. A delta
//! is not, because its container has a checksum.

use std::sync::Arc;

use super::packed::{CountKind, FLOAT_BYTES, HISTOGRAM_BYTES_MAX, Layout, PackedHistogram, encoded_len_max};
use super::{CounterResetHint, Span};
use crate::binary::{Malformed, Reader, put_u64, put_varint, unzigzag, zigzag};

const HINT_MASK: u8 = 0b11;
const FLAG_FLOAT: u8 = 1 << 2;
const FLAG_ZERO_THRESHOLD: u8 = 1 << 3;
/// The layout is that of the previous histogram, and the numbers are encoded as deltas.
const FLAG_AFTER: u8 = 1 << 4;
/// With [`FLAG_AFTER`]: the sum and the numbers are also those of the previous histogram.
const FLAG_SAME: u8 = 1 << 5;
const FLAGS_WHOLE: u8 = HINT_MASK | FLAG_FLOAT | FLAG_ZERO_THRESHOLD;
const FLAGS_AFTER: u8 = HINT_MASK | FLAG_AFTER | FLAG_SAME;

/// The error for bytes that are not a valid histogram encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed histogram: {0}")]
pub struct MalformedHistogram(pub &'static str);

impl From<Malformed> for MalformedHistogram {
    fn from(Malformed(field): Malformed) -> Self {
        Self(field)
    }
}

/// Appends the full encoding of a histogram.
pub fn put(out: &mut Vec<u8>, histogram: &PackedHistogram) {
    let layout = &*histogram.layout;
    let float = if layout.counts == CountKind::Float { FLAG_FLOAT } else { 0 };
    let threshold = if layout.zero_threshold_bits != 0 { FLAG_ZERO_THRESHOLD } else { 0 };
    out.push(hint_code(histogram.hint) | float | threshold);
    put_varint(out, zigzag(i64::from(layout.schema)));
    if layout.zero_threshold_bits != 0 {
        put_u64(out, layout.zero_threshold_bits);
    }

    put_spans(out, &layout.positive_spans);
    put_spans(out, &layout.negative_spans);
    put_varint(out, layout.custom_bound_bits.len() as u64);
    layout.custom_bound_bits.iter().for_each(|bits| put_u64(out, *bits));

    put_u64(out, histogram.sum_bits);
    for &number in &histogram.numbers {
        match layout.counts {
            CountKind::Whole => put_varint(out, zigzag(number as i64)),
            CountKind::Float => put_u64(out, number),
        }
    }
}

/// Appends the delta from `before`, or the full encoding if the layout has changed.
pub fn put_after(out: &mut Vec<u8>, histogram: &PackedHistogram, before: &PackedHistogram) {
    if histogram.layout != before.layout {
        return put(out, histogram);
    }

    let hint = hint_code(histogram.hint);
    if histogram.has_data_of(before) {
        return out.push(hint | FLAG_AFTER | FLAG_SAME);
    }

    out.push(hint | FLAG_AFTER);
    let kinds = kinds(histogram.layout.counts);
    let changes: Vec<u64> = values(histogram)
        .zip(values(before))
        .zip(kinds)
        .map(|((now, before), kind)| change(kind, now, before))
        .collect();

    for part in changes.chunks(8) {
        out.push(part.iter().rev().fold(0, |bits, change| bits << 1 | u8::from(*change != 0)));
    }
    changes.iter().filter(|change| **change != 0).for_each(|change| put_varint(out, *change));
}

/// Returns the sum and the numbers, in the order in which their deltas are written.
fn values(histogram: &PackedHistogram) -> impl Iterator<Item = u64> {
    std::iter::once(histogram.sum_bits).chain(histogram.numbers.iter().copied())
}

fn kinds(numbers: CountKind) -> impl Iterator<Item = CountKind> {
    std::iter::once(CountKind::Float).chain(std::iter::repeat(numbers))
}

/// Encodes the difference between two values so that it is usually a small number. Integers use a zigzag delta. Floats
/// use XOR with the bits reversed: floats with few significant digits differ only in their high bits, which the
/// reversal turns into a small number. Nearby floats with many digits differ in their low bits instead.
fn change(kind: CountKind, now: u64, before: u64) -> u64 {
    match kind {
        CountKind::Whole => zigzag(now.wrapping_sub(before) as i64),
        CountKind::Float => (now ^ before).reverse_bits(),
    }
}

fn changed(kind: CountKind, before: u64, change: u64) -> u64 {
    match kind {
        CountKind::Whole => before.wrapping_add(unzigzag(change) as u64),
        CountKind::Float => before ^ change.reverse_bits(),
    }
}

/// Decodes one histogram from the start of `bytes`, and returns it with the remaining bytes. If `before` is `None`,
/// only a full encoding can be decoded.
pub fn take<'a>(
    bytes: &'a [u8],
    before: Option<&PackedHistogram>,
) -> Result<(PackedHistogram, &'a [u8]), MalformedHistogram> {
    let mut reader = Reader::new(bytes);
    let flags = reader.u8(CUT_OFF)?;
    let known = if flags & FLAG_AFTER != 0 { FLAGS_AFTER } else { FLAGS_WHOLE };
    if flags & !known != 0 {
        return Err(MalformedHistogram("flags"));
    }
    let hint = hint_of(flags);
    let histogram = match (flags & FLAG_AFTER != 0, before) {
        (false, _) => read_whole(&mut reader, flags, hint)?,
        (true, None) => return Err(MalformedHistogram("delta without a previous histogram")),
        (true, Some(before)) if flags & FLAG_SAME != 0 => PackedHistogram { hint, ..before.clone() },
        (true, Some(before)) => read_changed(&mut reader, hint, before)?,
    };
    Ok((histogram, reader.rest()))
}

/// Decodes bytes that contain exactly one fully encoded histogram.
pub fn decode(bytes: &[u8]) -> Result<PackedHistogram, MalformedHistogram> {
    match take(bytes, None)? {
        (histogram, []) => Ok(histogram),
        _ => Err(MalformedHistogram("end")),
    }
}

fn hint_code(hint: CounterResetHint) -> u8 {
    match hint {
        CounterResetHint::Unknown => 0,
        CounterResetHint::CounterReset => 1,
        CounterResetHint::NotCounterReset => 2,
        CounterResetHint::Gauge => 3,
    }
}

fn hint_of(flags: u8) -> CounterResetHint {
    match flags & HINT_MASK {
        0 => CounterResetHint::Unknown,
        1 => CounterResetHint::CounterReset,
        2 => CounterResetHint::NotCounterReset,
        _ => CounterResetHint::Gauge,
    }
}

const CUT_OFF: &str = "cut off";
const NUMBER: &str = "number";

fn read_signed32(reader: &mut Reader<'_>) -> Result<i32, Malformed> {
    i32::try_from(reader.signed(NUMBER)?).map_err(|_| Malformed("number of 32 bits"))
}

/// Reads a count of items that each take at least `item_bytes` bytes, and checks it against the remaining input.
fn read_count(reader: &mut Reader<'_>, item_bytes: usize) -> Result<usize, Malformed> {
    let count = reader.varint(NUMBER)?;
    if count > (reader.rest().len() / item_bytes) as u64 { Err(Malformed("count")) } else { Ok(count as usize) }
}

fn read_spans(reader: &mut Reader<'_>) -> Result<Vec<Span>, Malformed> {
    let count = read_count(reader, 2)?;
    let span = |_| {
        let offset = read_signed32(reader)?;
        let length = u32::try_from(reader.varint(NUMBER)?).map_err(|_| Malformed("span"))?;
        Ok(Span { offset, length })
    };
    (0..count).map(span).collect()
}

fn read_whole(reader: &mut Reader<'_>, flags: u8, hint: CounterResetHint) -> Result<PackedHistogram, Malformed> {
    let counts = if flags & FLAG_FLOAT != 0 { CountKind::Float } else { CountKind::Whole };
    let schema = read_signed32(reader)?;
    let zero_threshold_bits = if flags & FLAG_ZERO_THRESHOLD != 0 { reader.u64(CUT_OFF)? } else { 0 };
    if flags & FLAG_ZERO_THRESHOLD != 0 && zero_threshold_bits == 0 {
        return Err(Malformed("zero threshold"));
    }

    let positive_spans = read_spans(reader)?;
    let negative_spans = read_spans(reader)?;
    let bounds = read_count(reader, FLOAT_BYTES)?;
    let custom_bound_bits = (0..bounds).map(|_| reader.u64(CUT_OFF)).collect::<Result<_, _>>()?;
    let layout = Layout { counts, schema, zero_threshold_bits, positive_spans, negative_spans, custom_bound_bits };

    let sum_bits = reader.u64(CUT_OFF)?;
    // Each number takes at least one byte, which bounds the allocation.
    if layout.number_count() > reader.rest().len() as u64 {
        return Err(Malformed(CUT_OFF));
    }
    let number = |_| match counts {
        CountKind::Whole => reader.varint(NUMBER).map(|coded| unzigzag(coded) as u64),
        CountKind::Float => reader.u64(CUT_OFF),
    };
    let numbers = (0..layout.number_count()).map(number).collect::<Result<_, _>>()?;

    let histogram = PackedHistogram { hint, layout: Arc::new(layout), sum_bits, numbers };
    let valid = histogram.to_float().validate().is_ok() && encoded_len_max(&histogram) <= HISTOGRAM_BYTES_MAX;
    if valid { Ok(histogram) } else { Err(Malformed("invalid")) }
}

fn read_changed(
    reader: &mut Reader<'_>,
    hint: CounterResetHint,
    before: &PackedHistogram,
) -> Result<PackedHistogram, Malformed> {
    let count = 1 + before.numbers.len();
    let bitmap = reader.bytes(count.div_ceil(8), CUT_OFF)?;
    let mut now = Vec::with_capacity(count);
    for ((at, before), kind) in values(before).enumerate().zip(kinds(before.layout.counts)) {
        let is_changed = bitmap[at / 8] >> (at % 8) & 1 == 1;
        now.push(if is_changed { changed(kind, before, reader.varint(NUMBER)?) } else { before });
    }
    let sum_bits = now.remove(0);
    Ok(PackedHistogram { hint, layout: Arc::clone(&before.layout), sum_bits, numbers: now })
}

fn put_spans(out: &mut Vec<u8>, spans: &[Span]) {
    put_varint(out, spans.len() as u64);
    for span in spans {
        put_varint(out, zigzag(i64::from(span.offset)));
        put_varint(out, u64::from(span.length));
    }
}

#[cfg(test)]
mod tests;
