//! What a template is read to.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::functions::Function;
use super::number::Number;

/// A template, with those that it defines.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) body: List,
    pub(crate) defined: BTreeMap<String, List>,
}

pub(crate) type List = Vec<Node>;

#[derive(Debug)]
pub(crate) enum Node {
    Text(String),
    /// Its value is printed, unless it goes to a variable.
    Action(Pipeline),
    If(Branch),
    /// As `if`, with the value for the dot.
    With(Branch),
    Range(Branch),
    Template {
        position: Position,
        name: String,
        data: Option<Pipeline>,
    },
    Break,
    Continue,
}

#[derive(Debug)]
pub(crate) struct Branch {
    pub(crate) pipeline: Pipeline,
    pub(crate) body: List,
    pub(crate) otherwise: List,
}

/// Commands, each of which gets the value of the one before as its last argument.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(crate) position: Position,
    /// Variables that take the value; two only in a `range`.
    pub(crate) variables: Vec<String>,
    /// Whether they were there before.
    pub(crate) assigns: bool,
    pub(crate) commands: Vec<Command>,
}

/// At least one operand; further ones are arguments of the first.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) position: Position,
    pub(crate) operands: Vec<Operand>,
}

/// A term, and the fields that are taken from it one after the other.
#[derive(Debug)]
pub(crate) struct Operand {
    pub(crate) position: Position,
    pub(crate) term: Term,
    pub(crate) fields: Vec<String>,
}

#[derive(Debug)]
pub(crate) enum Term {
    Dot,
    Nil,
    Bool(bool),
    Number(Number),
    Text(Arc<str>),
    Variable(String),
    Function(&'static Function),
    Pipeline(Box<Pipeline>),
}

/// What errors say of a part: where it is, and how it is written.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) at: usize,
    pub(crate) span: Range<usize>,
    /// Where they say it otherwise than it is written.
    pub(crate) shown: Option<String>,
}

/// Whether nothing but space would be printed.
pub(crate) fn is_blank(list: &List) -> bool {
    list.iter().all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
}
