//! The wire format for plans and annotations, used with peers that run query fragments.
//!
//! The format is compact, and every type defines its encoding explicitly. Each enum variant has a tag whose meaning
//! never changes, and a new variant without a tag does not compile. Integers have variable length, and floats are
//! written as their bits.
//!
//! Decoded input is not trusted. Lengths are checked against the remaining bytes, and types with invariants are built
//! through their constructors.

mod message;
mod plan;

use crate::read_unit::ReadUnit;

/// The error for bytes that are not a valid output of `WireFormat::encode`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("unexpected end of input while reading {0}")]
    Short(&'static str),
    #[error("unknown {kind}: {tag}")]
    Tag { kind: &'static str, tag: u64 },
    #[error("{kind}: {reason}")]
    Invalid { kind: &'static str, reason: String },
    #[error("{0} trailing bytes")]
    Rest(usize),
}

/// A value that can be sent between nodes.
pub(crate) trait WireFormat: Sized {
    fn encode(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `bytes` and advances past it.
    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError>;

    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Decodes a value that must span all of `bytes`.
    fn from_bytes(mut bytes: &[u8]) -> Result<Self, WireError> {
        let value = Self::decode(&mut bytes)?;
        if bytes.is_empty() { Ok(value) } else { Err(WireError::Rest(bytes.len())) }
    }
}

/// Implements the wire format of a struct as its fields in order.
macro_rules! wire_struct {
    ($type:ident { $($field:ident),* $(,)? }) => {
        impl $crate::wire::WireFormat for $type {
            fn encode(&self, out: &mut Vec<u8>) {
                let Self { $($field),* } = self;
                $($field.encode(out);)*
            }

            fn decode(bytes: &mut &[u8]) -> Result<Self, $crate::wire::WireError> {
                Ok(Self { $($field: $crate::wire::WireFormat::decode(bytes)?),* })
            }
        }
    };
}

/// Implements the wire format of an enum as a tag followed by the variant's fields.
macro_rules! wire_enum {
    ($type:ident { $($tag:literal = $variant:ident $(($($part:ident),*))? $({$($field:ident),*})?),* $(,)? }) => {
        impl $crate::wire::WireFormat for $type {
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($part),*))? $({$($field),*})? => {
                        out.push($tag);
                        $($($part.encode(out);)*)?
                        $($($field.encode(out);)*)?
                    })*
                }
            }

            fn decode(bytes: &mut &[u8]) -> Result<Self, $crate::wire::WireError> {
                Ok(match <u8 as $crate::wire::WireFormat>::decode(bytes)? {
                    $($tag => {
                        $($(let $part = $crate::wire::WireFormat::decode(bytes)?;)*)?
                        $($(let $field = $crate::wire::WireFormat::decode(bytes)?;)*)?
                        Self::$variant $(($($part),*))? $({$($field),*})?
                    })*
                    tag => {
                        let tag = u64::from(tag);
                        return Err($crate::wire::WireError::Tag { kind: stringify!($type), tag });
                    }
                })
            }
        }
    };
}

pub(crate) use {wire_enum, wire_struct};

fn split<'a>(bytes: &mut &'a [u8], length: usize, kind: &'static str) -> Result<&'a [u8], WireError> {
    let (own, rest) = bytes.split_at_checked(length).ok_or(WireError::Short(kind))?;
    *bytes = rest;
    Ok(own)
}

impl WireFormat for ReadUnit {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        usize::decode(bytes).map(Self)
    }
}

impl WireFormat for u8 {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok(split(bytes, 1, "a byte")?[0])
    }
}

impl WireFormat for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        match u8::decode(bytes)? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(WireError::Tag { kind: "bool", tag: u64::from(tag) }),
        }
    }
}

/// A varint with seven bits per byte, least significant first. The last byte has its high bit clear.
impl WireFormat for u64 {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = u8::decode(bytes)?;
            if shift == 63 && byte > 1 {
                break;
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(WireError::Invalid { kind: "integer", reason: "longer than 64 bits".into() })
    }
}

/// Zigzag encoding, with the sign in the lowest bit, so that small numbers of either sign are short.
impl WireFormat for i64 {
    fn encode(&self, out: &mut Vec<u8>) {
        ((self << 1) ^ (self >> 63)).cast_unsigned().encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let value = u64::decode(bytes)?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }
}

macro_rules! wire_narrow {
    ($($type:ident as $wide:ident),*) => {$(
        impl WireFormat for $type {
            fn encode(&self, out: &mut Vec<u8>) {
                (*self as $wide).encode(out);
            }

            fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
                let out_of_range = |_| WireError::Invalid { kind: stringify!($type), reason: "out of range".into() };
                Self::try_from($wide::decode(bytes)?).map_err(out_of_range)
            }
        }
    )*};
}

wire_narrow!(u16 as u64, u32 as u64, usize as u64, i32 as i64);

impl WireFormat for f64 {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_bits().to_le_bytes());
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let bits = split(bytes, 8, "a float")?;
        Ok(Self::from_bits(u64::from_le_bytes(bits.try_into().expect("eight bytes"))))
    }
}

impl WireFormat for String {
    fn encode(&self, out: &mut Vec<u8>) {
        self.len().encode(out);
        out.extend_from_slice(self.as_bytes());
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let length = usize::decode(bytes)?;
        let text = std::str::from_utf8(split(bytes, length, "a text")?);
        text.map(str::to_owned).map_err(|error| WireError::Invalid { kind: "text", reason: error.to_string() })
    }
}

impl WireFormat for bytes::Bytes {
    fn encode(&self, out: &mut Vec<u8>) {
        self.len().encode(out);
        out.extend_from_slice(self);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let length = usize::decode(bytes)?;
        split(bytes, length, "bytes").map(Self::copy_from_slice)
    }
}

impl<T: WireFormat> WireFormat for Option<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok(if bool::decode(bytes)? { Some(T::decode(bytes)?) } else { None })
    }
}

impl<T: WireFormat> WireFormat for Vec<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.len().encode(out);
        self.iter().for_each(|value| value.encode(out));
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let length = usize::decode(bytes)?;
        // Cap the capacity, so that a corrupt length cannot allocate more memory than the size of the input.
        let mut list = Vec::with_capacity(length.min(bytes.len() / size_of::<T>().max(1)));
        for _ in 0..length {
            list.push(T::decode(bytes)?);
        }
        Ok(list)
    }
}

impl<T: WireFormat> WireFormat for std::sync::Arc<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        T::encode(self, out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        T::decode(bytes).map(Self::new)
    }
}

impl<A: WireFormat, B: WireFormat> WireFormat for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok((A::decode(bytes)?, B::decode(bytes)?))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    type Everything = (Vec<(u64, i64)>, (Option<String>, (Vec<bool>, Vec<(u32, i32)>)));

    /// Decoding every prefix of a value takes quadratic time, and longer lists only repeat the same cases.
    fn short_lists() -> impl Strategy<Value = Everything> {
        (
            vec(any::<(u64, i64)>(), 0..8),
            (any::<Option<String>>(), (vec(any::<bool>(), 0..8), vec(any::<(u32, i32)>(), 0..8))),
        )
    }

    proptest! {
        #[test]
        fn values_come_back_and_nothing_is_left(value: Everything) {
            prop_assert_eq!(Everything::from_bytes(&value.to_bytes()).unwrap(), value);
        }

        #[test]
        fn floats_come_back_to_the_bit(bits: u64) {
            let float = f64::from_bits(bits);
            prop_assert_eq!(f64::from_bytes(&float.to_bytes()).unwrap().to_bits(), bits);
        }

        #[test]
        fn bytes_that_end_early_are_refused(value in short_lists()) {
            let bytes = value.to_bytes();
            for end in 0..bytes.len() {
                prop_assert!(Everything::from_bytes(&bytes[..end]).is_err());
            }
        }
    }

    #[test]
    fn an_integer_of_more_than_64_bits_is_refused() {
        assert_eq!(u64::from_bytes(&u64::MAX.to_bytes()), Ok(u64::MAX));
        assert!(u64::from_bytes(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2]).is_err());
        assert_eq!(u32::from_bytes(&(1u64 << 32).to_bytes()).unwrap_err().to_string(), "u32: out of range");
    }

    #[test]
    fn a_length_without_a_list_reserves_no_memory() {
        assert_eq!(Vec::<f64>::from_bytes(&u64::MAX.to_bytes()), Err(WireError::Short("a float")));
    }
}
