//! The macro that defines a section of the configuration file: its keys, their types, and how it is parsed and printed.
//!
//! Prometheus' sections share keys: `basic_auth`, `tls_config` and others appear next to a job's own keys. Serde's
//! `flatten` is unsuitable for this, because it buffers values and loses their position in the file. `block!`
//! therefore reads a section key by key, passes unknown keys to its inline sections, and rejects the remaining keys
//! with their line and column.
//!
//! As in Prometheus, an absent key has its default (`= value`, or else the default of its type), and a key without a
//! value has the zero value of its type. A key with the zero value is not printed unless it is marked `always`.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::path::Path;

use pharos_yaml::SECTION;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error as _, IntoDeserializer, MapAccess, Visitor};
use serde::ser::SerializeMap;

use super::error::Invalid;

/// A type with a Go-style zero value, which is the value of a key that is present but null.
pub trait IsZero: Sized {
    fn is_zero(&self) -> bool;
    /// Returns the zero value, or an error if Prometheus rejects it for this type.
    fn zero() -> Result<Self, Invalid>;
}

/// A section that `block!` defines.
pub trait ConfigSection: Default {
    /// Reads the value of `key` if the section has that key. Otherwise leaves the value unread and returns `false`.
    fn set<'de, M: MapAccess<'de>>(&mut self, key: &str, map: &mut M) -> Result<bool, M::Error>;
    /// Prints the section's keys in their order.
    fn write<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error>;
}

/// Validation across the keys of a section, and defaults that depend on other keys.
pub trait Validate: Sized {
    /// The error message for a list or mapping item without a value. If the message is empty, such an item has the zero
    /// value.
    const EMPTY: &'static str = "empty or null section";

    fn check(&mut self) -> Result<(), Invalid> {
        Ok(())
    }

    /// Resolves the relative paths in the section against `dir`, the directory of the configuration file.
    fn set_directory(&mut self, _dir: &Path) {}
}

/// Deserializes and validates a section.
pub fn read<'de, B: ConfigSection + Validate + IsZero, D: Deserializer<'de>>(deserializer: D) -> Result<B, D::Error> {
    deserializer.deserialize_struct(SECTION, &[], BlockVisitor(PhantomData))
}

struct BlockVisitor<B>(PhantomData<B>);

/// A seed that deserializes an enum value by name, and an empty string as `None`.
#[derive(Debug)]
pub struct UnlessBlank<T>(PhantomData<T>);

impl<T> Default for UnlessBlank<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<'de, T: Deserialize<'de>> DeserializeSeed<'de> for UnlessBlank<T> {
    type Value = Option<T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<T>, D::Error> {
        match Option::<String>::deserialize(deserializer)?.unwrap_or_default() {
            blank if blank.is_empty() => Ok(None),
            name => T::deserialize(name.into_deserializer()).map(Some),
        }
    }
}

impl<'de, B: ConfigSection + Validate + IsZero> Visitor<'de> for BlockVisitor<B> {
    type Value = B;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<B, M::Error> {
        let mut block = B::default();
        while let Some(key) = map.next_key::<String>()? {
            if !block.set(&key, &mut map)? {
                return Err(M::Error::unknown_field(&key, &[]));
            }
        }
        block.check().map_err(M::Error::custom)?;
        Ok(block)
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<B, E> {
        if B::EMPTY.is_empty() { B::zero().map_err(E::custom) } else { Err(E::custom(B::EMPTY)) }
    }
}

/// Implements `IsZero` for types whose default is their zero value.
macro_rules! zero_is_default {
    ($( $type:ty $([$($generic:ident),*])? ),* $(,)?) => {
        $(
            impl $(<$($generic: PartialEq),*>)? $crate::block::IsZero for $type {
                fn is_zero(&self) -> bool {
                    *self == Self::default()
                }

                fn zero() -> Result<Self, $crate::error::Invalid> {
                    Ok(Self::default())
                }
            }
        )*
    };
}

pub(crate) use zero_is_default;

zero_is_default! {
    bool, u64, i64, f64, String, Vec<T> [T], Option<T> [T], BTreeMap<K, V> [K, V],
}

/// Defines a section: the struct and its implementations of `Default`, [`ConfigSection`], [`IsZero`], `Deserialize` and
/// `Serialize`. [`Validate`] must be implemented separately. The `keys` groups are printed in order, with the `inline`
/// sections between them. For a key marked `blank`, an empty string means that the key is unset. The list of a key
/// marked `filled` must not be empty.
macro_rules! block {
    (
        $(#[$meta:meta])*
        pub struct $name:ident {
            $(
                keys { $( $(#[$kmeta:meta])* $key:ident $([$($opt:tt)*])? : $ty:ty $(= $default:expr)?, )* }
                $( inline { $( $(#[$imeta:meta])* $inner:ident : $inner_ty:ty $(= $inner_default:expr)?, )* } )?
            )+
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(
                $( $(#[$kmeta])* pub $key: $ty, )*
                $( $( $(#[$imeta])* pub $inner: $inner_ty, )* )?
            )+
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $(
                        $( $key: block!(@default $($default)?), )*
                        $( $( $inner: block!(@default $($inner_default)?), )* )?
                    )+
                }
            }
        }

        impl $crate::block::ConfigSection for $name {
            fn set<'de, M: ::serde::de::MapAccess<'de>>(&mut self, key: &str, map: &mut M) -> Result<bool, M::Error> {
                $( $(
                    if key == block!(@name $key [$($($opt)*)?]) {
                        self.$key = block!(@read $key map $ty, [$($($opt)*)?]);
                        return Ok(true);
                    }
                )* )+
                $( $( $(
                    if $crate::block::ConfigSection::set(&mut self.$inner, key, map)? {
                        return Ok(true);
                    }
                )* )? )+
                Ok(false)
            }

            fn write<M: ::serde::ser::SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
                $(
                    $(
                        if block!(@always [$($($opt)*)?]) || !$crate::block::IsZero::is_zero(&self.$key) {
                            map.serialize_entry(block!(@name $key [$($($opt)*)?]), &self.$key)?;
                        }
                    )*
                    $( $( $crate::block::ConfigSection::write(&self.$inner, map)?; )* )?
                )+
                Ok(())
            }
        }

        impl $crate::block::IsZero for $name {
            fn is_zero(&self) -> bool {
                true
                $(
                    $( && $crate::block::IsZero::is_zero(&self.$key) )*
                    $( $( && $crate::block::IsZero::is_zero(&self.$inner) )* )?
                )+
            }

            fn zero() -> Result<Self, $crate::error::Invalid> {
                Ok(Self {
                    $(
                        $( $key: $crate::block::IsZero::zero()?, )*
                        $( $( $inner: $crate::block::IsZero::zero()?, )* )?
                    )+
                })
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $crate::block::read(deserializer)
            }
        }

        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut map = serializer.serialize_map(None)?;
                $crate::block::ConfigSection::write(self, &mut map)?;
                ::serde::ser::SerializeMap::end(map)
            }
        }
    };
    (@read $key:ident $map:ident $ty:ty, [blank]) => { $map.next_value_seed($crate::block::UnlessBlank::default())? };
    (@read $key:ident $map:ident $ty:ty, [filled]) => {
        match $map.next_value::<Option<$ty>>()? {
            Some(list) if list.is_empty() => {
                return Err(::serde::de::Error::custom(concat!(stringify!($key), " cannot be empty")));
            }
            list => list.unwrap_or_default(),
        }
    };
    (@read $key:ident $map:ident $ty:ty, [$($opt:tt)*]) => {
        match $map.next_value::<Option<$ty>>()? {
            Some(value) => value,
            None => $crate::block::IsZero::zero().map_err(::serde::de::Error::custom)?,
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@name $key:ident [always key $name:literal]) => { $name };
    (@name $key:ident [key $name:literal]) => { $name };
    (@name $key:ident [$($opt:tt)*]) => { stringify!($key) };
    (@always [always $($opt:tt)*]) => { true };
    (@always [$($opt:tt)*]) => { false };
}

pub(crate) use block;
