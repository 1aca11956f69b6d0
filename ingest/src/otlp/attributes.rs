//! Reads OTLP attribute lists.

mod value;

pub(super) use self::value::Value;
use crate::wire::{BYTES, EntryLimit, Reader, WireError};

/// An attribute's key and value.
pub(super) type Attribute<'a> = (&'a [u8], Value<'a>);

/// The limits on the attributes of one resource, scope, point or exemplar. They are far above those of a series, so
/// that a point with too many labels is normally rejected alone.
const COUNT: EntryLimit = EntryLimit { what: "attributes in one list", max: 65_536 };
const SIZE: EntryLimit = EntryLimit { what: "bytes in one list of attributes", max: 4 << 20 };

/// Reads the attributes in the repeated field `field` of a message.
pub(super) fn read(fields: Reader<'_>, field: u32) -> Result<Vec<Attribute<'_>>, WireError> {
    let mut attributes = Vec::new();
    read_into(fields, field, &mut attributes, &mut 0)?;
    Ok(attributes)
}

/// Like [`read`], but appends to a list whose encoded size so far is `bytes`.
pub(super) fn read_into<'a>(
    mut fields: Reader<'a>,
    field: u32,
    list: &mut Vec<Attribute<'a>>,
    bytes: &mut usize,
) -> Result<(), WireError> {
    while let Some(attribute) = fields.next_message(field)? {
        push(attribute, list, bytes)?;
    }
    Ok(())
}

/// Reads a `KeyValue` and appends it to a list whose encoded size so far is `bytes`.
#[inline]
pub(super) fn push<'a>(message: Reader<'a>, list: &mut Vec<Attribute<'a>>, bytes: &mut usize) -> Result<(), WireError> {
    *bytes += message.end() - message.position();
    SIZE.check(*bytes)?;
    COUNT.push(list, read_one(message)?)
}

/// Reads a `KeyValue`.
fn read_one(mut fields: Reader<'_>) -> Result<Attribute<'_>, WireError> {
    let mut key = &b""[..];
    let mut value = Value::Empty;
    while let Some(tag) = fields.tag()? {
        match tag.field {
            1 => {
                tag.expect(BYTES)?;
                key = fields.bytes(1)?;
            }
            2 => {
                tag.expect(BYTES)?;
                value = Value::read(fields.message(2)?)?;
            }
            _ => fields.skip(tag)?,
        }
    }
    Ok((key, value))
}

/// Returns the first value for `key`, formatted as a label value.
pub(super) fn text_of(attributes: &[Attribute<'_>], key: &str) -> Result<Option<Vec<u8>>, WireError> {
    let found = attributes.iter().find(|(name, _)| *name == key.as_bytes());
    found.map(|(_, value)| Ok(value.text()?.into_owned())).transpose()
}
