//! Items of lists that the Alertmanager decodes as pointers, so that an item without a value is nil.

use std::borrow::Cow;

use pharos_yaml::decode::{Decode, Decoded, Decoder};
use pharos_yaml::{Node, Position};

/// A list item that may have no value.
#[derive(Debug, Default)]
pub(super) struct Item<T> {
    pub(super) value: Option<T>,
    pub(super) position: Position,
}

impl<T: Decode> Decode for Item<T> {
    fn type_name() -> Cow<'static, str> {
        T::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        Ok(T::decode(decoder, node)?.map(|value| Self { value: Some(value), position: node.position }))
    }

    fn null(node: &Node<'_>) -> Option<Self> {
        Some(Self { value: None, position: node.position })
    }
}
