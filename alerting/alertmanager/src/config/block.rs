//! One definition for each section of `alertmanager.yml`: its keys, their types and defaults, how it is read and printed.
//!
//! As in the Alertmanager, a key that is absent has its default, one without a value the zero value of its type, and one with the
//! zero value is not printed unless it is marked `always`, or has another default.

use pharos_yaml::Node;

use super::print::YamlValue;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder, Entry};

/// A section that [`block!`] defines.
pub(super) trait Block: Decode + Check {
    /// Takes the value of a key that the section has; answers whether it has it.
    fn take(&mut self, decoder: &mut Decoder, pair: &Entry<'_, '_>) -> Result<bool, Abort>;

    fn print(&self, keys: &mut Vec<(String, YamlValue)>);
}

/// What has to hold between the keys of a section, and defaults that depend on other keys.
pub(super) trait Check {
    fn check(&mut self) -> Result<(), String> {
        Ok(())
    }
}

pub(super) fn decode<B: Block>(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<B> {
    let name = B::type_name();
    let Some(pairs) = decoder.pairs(node, &name)? else { return Ok(None) };
    let mistakes = decoder.mistakes();
    let mut block = B::default();
    for pair in &pairs {
        if !block.take(decoder, pair)? {
            decoder.report_unknown(pair, &name);
        }
    }
    if decoder.mistakes() == mistakes {
        block.check().map_err(|message| Abort::at(node, message))?;
    }
    Ok(Some(block))
}

/// Fails with the text when something is so that must not be.
pub(super) fn reject(when: bool, text: &str) -> Result<(), String> {
    if when { Err(text.to_owned()) } else { Ok(()) }
}

/// Defines a section under the name that its type has in Go. [`Check`] is written beside it. `key as "name"` is for names that are
/// Rust's own; the keys of the `inline` section stand among its own.
macro_rules! block {
    (
        $(#[$meta:meta])*
        pub struct $name:ident as $go:literal {
            $( $(#[$key_meta:meta])* $key:ident $(as $named:literal)? $([$always:ident])? : $type:ty $(= $default:expr)?, )*
        }
        $( inline { $(#[$inner_meta:meta])* $inner:ident: $inner_type:ty } )?
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[$key_meta])* pub $key: $type, )*
            $( $(#[$inner_meta])* pub $inner: $inner_type, )?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $( $key: $crate::config::block::block!(@default $($default)?), )*
                    $( $inner: <$inner_type>::default(), )?
                }
            }
        }

        impl $crate::config::block::Block for $name {
            fn take(
                &mut self,
                decoder: &mut pharos_yaml::decode::Decoder,
                pair: &pharos_yaml::decode::Entry<'_, '_>,
            ) -> Result<bool, pharos_yaml::decode::Abort> {
                match &*pair.key {
                    $( $crate::config::block::block!(@name $key $($named)?) => {
                        if let Some(value) = decoder.value_of(pair)? {
                            self.$key = value;
                        }
                        Ok(true)
                    } )*
                    $( _ if $crate::config::block::Block::take(&mut self.$inner, decoder, pair)? => Ok(true), )?
                    _ => Ok(false),
                }
            }

            fn print(&self, keys: &mut Vec<(String, $crate::config::print::YamlValue)>) {
                use $crate::config::print::ToYamlValue as _;
                let default = Self::default();
                $(
                    let is_told = $crate::config::block::block!(@always $($always)?) || !default.$key.is_zero();
                    if is_told || !self.$key.is_zero() {
                        keys.push(($crate::config::block::block!(@name $key $($named)?).to_owned(), self.$key.to_yaml_value()));
                    }
                )*
                $( $crate::config::block::Block::print(&self.$inner, keys); )?
            }
        }

        impl pharos_yaml::decode::Decode for $name {
            fn type_name() -> std::borrow::Cow<'static, str> {
                $go.into()
            }

            fn decode(
                decoder: &mut pharos_yaml::decode::Decoder,
                node: &pharos_yaml::Node<'_>,
            ) -> pharos_yaml::decode::Decoded<Self> {
                $crate::config::block::decode(decoder, node)
            }
        }

        impl $crate::config::print::ToYamlValue for $name {
            fn to_yaml_value(&self) -> $crate::config::print::YamlValue {
                let mut keys = Vec::new();
                $crate::config::block::Block::print(self, &mut keys);
                $crate::config::print::YamlValue::Map(keys)
            }

            fn is_zero(&self) -> bool {
                true $( && self.$key.is_zero() )* $( && self.$inner.is_zero() )?
            }
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default.into() };
    (@name $key:ident) => { stringify!($key) };
    (@name $key:ident $named:literal) => { $named };
    (@always) => { false };
    (@always $always:ident) => { true };
}
pub(super) use block;
