//! Transcodes OTLP JSON to the equivalent protobuf message, so that later stages handle only one format.
//!
//! Field names may be in camel case or snake case. Integers and floats may be strings, and enums may be names or
//! numbers. IDs are hexadecimal and other bytes are base64. Unknown fields are skipped, and `null` means absent.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pharos_model::number::parse_float;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::series::put_double;
use crate::wire::{put_bytes, put_fixed64, put_varint};

/// Maximum size of a list after transcoding. A number takes two bytes in JSON and up to nine in protobuf.
const LIST_BYTES_MAX: usize = 64 << 20;

/// A field's name in camel case, its number, and its type.
type Field = (&'static str, u32, Type);

#[derive(Clone, Copy)]
enum Type {
    Text,
    Bytes,
    /// A hexadecimal ID of the given length in bytes.
    Id(usize),
    Bool,
    Double,
    Fixed64,
    SignedFixed64,
    Unsigned,
    Signed,
    /// A zigzag-encoded integer, which keeps small negative numbers short.
    Zigzag,
    Temporality,
    Message(&'static [Field]),
    /// An `AnyValue`, which can contain further `AnyValue`s.
    Any,
    List(&'static Type),
}

use Type::{
    Any, Bool, Bytes, Double, Fixed64, Id, List, Message, Signed, SignedFixed64, Temporality, Text, Unsigned, Zigzag,
};

const ATTRIBUTES: Type = List(&Message(&[("key", 1, Text), ("value", 2, Any)]));
const VALUE: &[Field] = &[
    ("stringValue", 1, Text),
    ("boolValue", 2, Bool),
    ("intValue", 3, Signed),
    ("doubleValue", 4, Double),
    ("arrayValue", 5, Message(&[("values", 1, List(&Any))])),
    ("kvlistValue", 6, Message(&[("values", 1, ATTRIBUTES)])),
    ("bytesValue", 7, Bytes),
];
const EXEMPLARS: Type = List(&Message(&[
    ("filteredAttributes", 7, ATTRIBUTES),
    ("timeUnixNano", 2, Fixed64),
    ("asDouble", 3, Double),
    ("asInt", 6, SignedFixed64),
    ("spanId", 4, Id(8)),
    ("traceId", 5, Id(16)),
]));
const NUMBER_POINTS: Type = List(&Message(&[
    ("attributes", 7, ATTRIBUTES),
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("asDouble", 4, Double),
    ("asInt", 6, SignedFixed64),
    ("exemplars", 5, EXEMPLARS),
    ("flags", 8, Unsigned),
]));
const HISTOGRAM_POINTS: Type = List(&Message(&[
    ("attributes", 9, ATTRIBUTES),
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("count", 4, Fixed64),
    ("sum", 5, Double),
    ("bucketCounts", 6, List(&Fixed64)),
    ("explicitBounds", 7, List(&Double)),
    ("exemplars", 8, EXEMPLARS),
    ("flags", 10, Unsigned),
]));
const BUCKETS: Type = Message(&[("offset", 1, Zigzag), ("bucketCounts", 2, List(&Unsigned))]);
const EXPONENTIAL_POINTS: Type = List(&Message(&[
    ("attributes", 1, ATTRIBUTES),
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("count", 4, Fixed64),
    ("sum", 5, Double),
    ("scale", 6, Zigzag),
    ("zeroCount", 7, Fixed64),
    ("positive", 8, BUCKETS),
    ("negative", 9, BUCKETS),
    ("flags", 10, Unsigned),
    ("exemplars", 11, EXEMPLARS),
    ("zeroThreshold", 14, Double),
]));
const SUMMARY_POINTS: Type = List(&Message(&[
    ("attributes", 7, ATTRIBUTES),
    ("startTimeUnixNano", 2, Fixed64),
    ("timeUnixNano", 3, Fixed64),
    ("count", 4, Fixed64),
    ("sum", 5, Double),
    ("quantileValues", 6, List(&Message(&[("quantile", 1, Double), ("value", 2, Double)]))),
    ("flags", 8, Unsigned),
]));
const METRICS: Type = List(&Message(&[
    ("name", 1, Text),
    ("description", 2, Text),
    ("unit", 3, Text),
    ("gauge", 5, Message(&[("dataPoints", 1, NUMBER_POINTS)])),
    (
        "sum",
        7,
        Message(&[
            ("dataPoints", 1, NUMBER_POINTS),
            ("aggregationTemporality", 2, Temporality),
            ("isMonotonic", 3, Bool),
        ]),
    ),
    ("histogram", 9, Message(&[("dataPoints", 1, HISTOGRAM_POINTS), ("aggregationTemporality", 2, Temporality)])),
    (
        "exponentialHistogram",
        10,
        Message(&[("dataPoints", 1, EXPONENTIAL_POINTS), ("aggregationTemporality", 2, Temporality)]),
    ),
    ("summary", 11, Message(&[("dataPoints", 1, SUMMARY_POINTS)])),
]));
const SCOPE: Type = Message(&[("name", 1, Text), ("version", 2, Text), ("attributes", 3, ATTRIBUTES)]);
const SCOPES: Type = List(&Message(&[("scope", 1, SCOPE), ("metrics", 2, METRICS), ("schemaUrl", 3, Text)]));
const REQUEST: &[Field] = &[(
    "resourceMetrics",
    1,
    List(&Message(&[
        ("resource", 1, Message(&[("attributes", 1, ATTRIBUTES)])),
        ("scopeMetrics", 2, SCOPES),
        ("schemaUrl", 3, Text),
    ])),
)];

/// The names of the `AggregationTemporality` values, indexed by number.
const TEMPORALITIES: [&str; 3] =
    ["AGGREGATION_TEMPORALITY_UNSPECIFIED", "AGGREGATION_TEMPORALITY_DELTA", "AGGREGATION_TEMPORALITY_CUMULATIVE"];

/// Transcodes a JSON `ExportMetricsServiceRequest` to protobuf.
pub(super) fn to_protobuf(json: &[u8]) -> Result<Vec<u8>, serde_json::Error> {
    let mut out = Vec::with_capacity(json.len() / 2);
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    Fields { fields: REQUEST, out: &mut out }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(out)
}

/// A visitor that encodes the fields of a message.
struct Fields<'o> {
    fields: &'static [Field],
    out: &'o mut Vec<u8>,
}

/// A visitor that encodes one field.
struct Content<'o> {
    number: u32,
    holds: Type,
    out: &'o mut Vec<u8>,
}

fn matches_field_name(field: &str, key: &str) -> bool {
    if !key.contains('_') {
        return field == key;
    }
    let mut after_underscore = false;
    let camel = key.chars().filter_map(|char| {
        let is_upper = std::mem::replace(&mut after_underscore, char == '_');
        (char != '_').then(|| if is_upper { char.to_ascii_uppercase() } else { char })
    });
    camel.eq(field.chars())
}

impl<'de> DeserializeSeed<'de> for Fields<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<Cow<'de, str>>()? {
            match self.fields.iter().find(|(name, ..)| matches_field_name(name, &key)) {
                Some((_, number, holds)) => {
                    map.next_value_seed(Content { number: *number, holds: *holds, out: &mut *self.out })?;
                }
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Content<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let fields = match self.holds {
            Message(fields) => fields,
            Any => VALUE,
            _ => return deserializer.deserialize_any(self),
        };
        let mut message = Vec::new();
        Fields { fields, out: &mut message }.deserialize(deserializer)?;
        put_bytes(self.out, self.number, &message);
        Ok(())
    }
}

impl Content<'_> {
    fn whole<E: Error>(self, number: i128) -> Result<(), E> {
        let Self { number: field, holds, out } = self;
        let is_within = match holds {
            Signed | SignedFixed64 => i64::try_from(number).is_ok(),
            Zigzag => i32::try_from(number).is_ok(),
            Temporality => i32::try_from(number).is_ok(),
            _ => u64::try_from(number).is_ok(),
        };
        if !is_within {
            return Err(E::custom(format_args!("the number {number} is out of range")));
        }

        let bits = number as u64;
        match holds {
            Double => put_double(out, field, number as f64),
            Fixed64 | SignedFixed64 => put_fixed64(out, field, bits),
            Zigzag => put_varint(out, field, bits << 1 ^ (bits as i64 >> 63) as u64),
            Signed | Unsigned | Temporality => put_varint(out, field, bits),
            _ => return Err(E::custom(format_args!("unexpected number {number}"))),
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for Content<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.holds {
            Text => "a string",
            Bytes => "base64",
            Id(_) => "hexadecimal digits",
            Bool => "true or false",
            List(_) => "a list",
            Message(_) | Any => "an object",
            _ => "a number",
        })
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let Bool = self.holds else { return Err(E::invalid_type(serde::de::Unexpected::Bool(value), &self)) };
        put_varint(self.out, self.number, value.into());
        Ok(())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        if let Double = self.holds {
            return self.visit_f64(value as f64);
        }
        self.whole(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        if let Double = self.holds {
            return self.visit_f64(value as f64);
        }
        self.whole(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        let Double = self.holds else { return Err(E::invalid_type(serde::de::Unexpected::Float(value), &self)) };
        put_double(self.out, self.number, value);
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let unexpected = |expected: &Self| E::invalid_value(serde::de::Unexpected::Str(text), expected);
        match self.holds {
            Text => put_bytes(self.out, self.number, text.as_bytes()),
            Bytes => {
                let bytes = BASE64.decode(text).map_err(|_| unexpected(&self))?;
                put_bytes(self.out, self.number, &bytes);
            }
            Id(_) if text.is_empty() => {}
            Id(bytes) => {
                let id = hexadecimal(text).filter(|id| id.len() == bytes).ok_or_else(|| unexpected(&self))?;
                put_bytes(self.out, self.number, &id);
            }
            Double => {
                let value = parse_float(text).ok_or_else(|| unexpected(&self))?;
                put_double(self.out, self.number, value);
            }
            Temporality => {
                let number = TEMPORALITIES.iter().position(|name| *name == text).ok_or_else(|| unexpected(&self))?;
                put_varint(self.out, self.number, number as u64);
            }
            Bool | List(_) | Message(_) | Any => return Err(E::invalid_type(serde::de::Unexpected::Str(text), &self)),
            Fixed64 | SignedFixed64 | Unsigned | Signed | Zigzag => {
                let number = text.parse::<i128>().map_err(|_| unexpected(&self))?;
                return self.whole(number);
            }
        }

        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let List(holds) = self.holds else { return Err(A::Error::invalid_type(serde::de::Unexpected::Seq, &self)) };
        while list.next_element_seed(Content { number: self.number, holds: *holds, out: &mut *self.out })?.is_some() {
            if self.out.len() > LIST_BYTES_MAX {
                return Err(A::Error::custom(format_args!(
                    "a list takes more than {LIST_BYTES_MAX} bytes as protobuf"
                )));
            }
        }
        Ok(())
    }
}

fn hexadecimal(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_read_to_its_last_bit() {
        let request = |value: &str| {
            let metric = format!(r#"{{"gauge": {{"dataPoints": [{{"asDouble": {value}}}]}}}}"#);
            let json = format!(r#"{{"resourceMetrics": [{{"scopeMetrics": [{{"metrics": [{metric}]}}]}}]}}"#);
            to_protobuf(json.as_bytes()).unwrap()
        };
        for value in ["98.13258045437001", "0.15336178027341119", "96.43104913659707"] {
            assert!(request(value).ends_with(&value.parse::<f64>().unwrap().to_le_bytes()), "{value}");
        }
    }
}
