//! A macro that defines a section of `alertmanager.yml` in one place: its keys, their types and defaults, and its
//! decoding and printing.
//!
//! As in the Alertmanager, an absent key gets its default, and a key without a value gets the zero value of its type. A
//! key with the zero value is not printed, unless it is marked `always` or has a non-zero default.

use pharos_yaml::Node;

use super::print::YamlValue;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder, Entry};

/// A section that [`block!`] defines.
pub(super) trait Block: Decode + Check {
    /// Decodes the value of `pair` if its key belongs to this section, and returns whether it does.
    fn take(&mut self, decoder: &mut Decoder, pair: &Entry<'_, '_>) -> Result<bool, Abort>;

    fn print(&self, keys: &mut Vec<(String, YamlValue)>);
}

/// Validates constraints between the keys of a section, and sets defaults that depend on other keys.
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

/// Returns `text` as an error if `when` is true.
pub(super) fn reject(when: bool, text: &str) -> Result<(), String> {
    if when { Err(text.to_owned()) } else { Ok(()) }
}

/// Defines a section, with the name of its Go type for error messages. [`Check`] must be implemented separately.
/// `key as "name"` sets a YAML name that differs from the field's, such as a Rust keyword. The keys of the `inline`
/// section appear among the section's own keys.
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
                    let is_always_shown = $crate::config::block::block!(@always $($always)?) || !default.$key.is_zero();
                    if is_always_shown || !self.$key.is_zero() {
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
