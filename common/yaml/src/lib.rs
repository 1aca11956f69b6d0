//! Reads YAML as Go's libraries do, so that a file means the same here as in Prometheus and the Alertmanager.
//!
//! `serde-saphyr` parses the syntax. This crate adds the document tree with positions, the meaning of scalars (`010` is
//! 8 and `on` is true), merge keys, the limit on aliases, and conversion to typed values.
//!
//! Two front ends share all of that and differ in how they report errors. [`deserialize()`] drives serde and stops at
//! the first error, with its line and column. [`decode`] collects all errors in Go's wording, as promtool and amtool
//! print them.

mod aliases;
pub mod decode;
mod deserialize;
mod expansion;
mod lenient_input;
mod mapping;
mod scalar;
mod tree;
pub mod unseen;

pub use aliases::Work;
pub use deserialize::{ONE_OR_MANY, SECTION, deserialize};
pub use expansion::check_expansion;
pub use scalar::{Scalar, Value};
pub use tree::{Content, Edge, Node, first_document, has_further_content};

/// A line and a column, both counted from 1.
pub type Position = (usize, usize);

/// An error message with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub position: Position,
    pub message: String,
}

impl Problem {
    fn at(node: &Node<'_>, message: impl Into<String>) -> Self {
        Self { position: node.position, message: message.into() }
    }
}
