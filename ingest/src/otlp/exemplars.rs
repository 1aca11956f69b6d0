//! Converts the exemplars of OTLP points to remote write exemplars.

use pharos_config::label_limits::LabelLimits;
use pharos_model::TimestampMs;

use super::attributes::{self, Attribute};
use super::message::{fixed, to_ms};
use super::series::{put_double, put_label};
use crate::wire::{BYTES, Reader, WireError, put_bytes, put_varint};

/// Maximum total number of characters in an exemplar's label names and values, according to the OpenMetrics
/// specification.
const LABEL_CHARS_MAX: usize = 128;
const TRACE_ID: &str = "trace_id";
const SPAN_ID: &str = "span_id";

/// An exemplar, with its encoding as a field of a remote write series.
#[derive(Debug)]
pub(super) struct Exemplar {
    pub(super) value: f64,
    ts: TimestampMs,
    field: Vec<u8>,
}

/// Reads exemplars, skipping those without a value.
pub(super) fn read(messages: &[Reader<'_>]) -> Result<Vec<Exemplar>, WireError> {
    let exemplars: Result<Vec<_>, _> = messages.iter().map(|message| read_one(*message)).collect();
    Ok(exemplars?.into_iter().flatten().collect())
}

/// Concatenates the encoded fields of `exemplars` in timestamp order.
pub(super) fn fields(exemplars: &[Exemplar]) -> Vec<u8> {
    let mut ordered: Vec<_> = exemplars.iter().collect();
    ordered.sort_by(|a, b| a.ts.cmp(&b.ts).then(a.value.total_cmp(&b.value)));
    ordered.iter().flat_map(|exemplar| &exemplar.field).copied().collect()
}

fn read_one(message: Reader<'_>) -> Result<Option<Exemplar>, WireError> {
    let mut fields = message;
    let mut value = None;
    let mut time_ns = 0;
    let mut trace = &b""[..];
    let mut span = &b""[..];
    while let Some(tag) = fields.tag()? {
        match tag.field {
            2 => time_ns = fixed(&mut fields, tag)?,
            3 => value = Some(f64::from_bits(fixed(&mut fields, tag)?)),
            6 => value = Some(fixed(&mut fields, tag)? as i64 as f64),
            4 | 5 => {
                tag.expect(BYTES)?;
                *(if tag.field == 4 { &mut span } else { &mut trace }) = fields.bytes(tag.field)?;
            }
            _ => fields.skip(tag)?,
        }
    }

    let attributes = attributes::read(message, 7)?;
    let Some(value) = value else { return Ok(None) };
    let ts = to_ms(time_ns);

    let mut out = labels(trace, span, &attributes)?;
    put_double(&mut out, 2, value);
    put_varint(&mut out, 3, ts as u64);
    let mut field = Vec::with_capacity(out.len() + 4);
    put_bytes(&mut field, 3, &out);
    Ok(Some(Exemplar { value, ts, field }))
}

/// Encodes an exemplar's labels: the trace and span IDs, and also the attributes if everything fits the length limit.
fn labels(trace: &[u8], span: &[u8], attributes: &[Attribute<'_>]) -> Result<Vec<u8>, WireError> {
    let mut out = Vec::new();
    let mut chars = 0;
    let ids: Vec<_> = [(TRACE_ID, trace), (SPAN_ID, span)].into_iter().filter(|(_, id)| is_id(id)).collect();
    for (name, id) in &ids {
        let text: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
        chars += name.len() + text.len();
        put_label(&mut out, name.as_bytes(), text.as_bytes());
    }

    if attributes.len() > LabelLimits::EXEMPLAR.labels_max {
        return Ok(out);
    }

    let is_free = |key: &[u8]| ids.iter().all(|(name, _)| name.as_bytes() != key);
    let ids_end = out.len();
    for (key, value) in attributes.iter().filter(|(key, _)| is_free(key)) {
        let value = value.text()?;
        chars += String::from_utf8_lossy(key).chars().count() + String::from_utf8_lossy(&value).chars().count();
        put_label(&mut out, key, &value);
    }
    if chars > LABEL_CHARS_MAX {
        out.truncate(ids_end);
    }

    Ok(out)
}

fn is_id(id: &[u8]) -> bool {
    id.iter().any(|byte| *byte != 0)
}
