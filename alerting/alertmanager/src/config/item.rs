//! Items of lists that Go keeps as pointers, so that one without a value is none.

use std::borrow::Cow;

use pharos_yaml::decode::{Decode, Decoded, Decoder};
use pharos_yaml::{Node, Position};

/// One of a list, which may lack its value.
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
