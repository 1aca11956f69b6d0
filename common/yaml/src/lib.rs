//! YAML as Go's libraries read it. The syntax is `serde-saphyr`'s parser's; here is the tree of a document with the place of each
//! value, and what scalars mean (`010` is 8, `on` is true).
//!
//! Does not decode: configurations and rule files each have their own way with what does not fit.

mod aliases;
pub mod decode;
mod scalar;
mod tree;
pub mod unseen;

pub use aliases::Work;
pub use scalar::{Scalar, Value};
pub use tree::{Content, Edge, Node, first_document};

/// Line and column, from 1.
pub type Position = (usize, usize);

/// What is wrong, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub position: Position,
    pub message: String,
}
