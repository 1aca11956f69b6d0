//! Reads OTLP attribute lists.

mod value;

pub(super) use self::value::Value;
use crate::wire::{BYTES, Reader, WireError};

/// An attribute's key and value.
pub(super) type Attribute<'a> = (&'a [u8], Value<'a>);

/// Reads the attributes in the repeated field `field` of a message.
pub(super) fn read(mut fields: Reader<'_>, field: u32) -> Result<Vec<Attribute<'_>>, WireError> {
    let mut attributes = Vec::new();
    while let Some(attribute) = fields.next_message(field)? {
        attributes.push(read_one(attribute)?);
    }
    Ok(attributes)
}

/// Reads a `KeyValue`.
pub(super) fn read_one(mut fields: Reader<'_>) -> Result<Attribute<'_>, WireError> {
    let (mut key, mut value) = (&b""[..], Value::Empty);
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
