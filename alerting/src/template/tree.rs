//! What a template is read to.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::functions::Function;
use super::number::Number;

/// A template, with those that it defines.
#[derive(Debug)]
pub(super) struct Tree {
    pub(super) body: List,
    pub(super) defined: BTreeMap<String, List>,
}

pub(super) type List = Vec<Node>;

#[derive(Debug)]
pub(super) enum Node {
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
pub(super) struct Branch {
    pub(super) pipeline: Pipeline,
    pub(super) body: List,
    pub(super) otherwise: List,
}

/// Commands, each of which gets the value of the one before as its last argument.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) position: Position,
    /// Variables that take the value; two only in a `range`.
    pub(super) variables: Vec<String>,
    /// Whether they were there before.
    pub(super) assigns: bool,
    pub(super) commands: Vec<Command>,
}

/// At least one operand; further ones are arguments of the first.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) position: Position,
    pub(super) operands: Vec<Operand>,
}

/// A term, and the fields that are taken from it one after the other.
#[derive(Debug)]
pub(super) struct Operand {
    pub(super) position: Position,
    pub(super) term: Term,
    pub(super) fields: Vec<String>,
}

#[derive(Debug)]
pub(super) enum Term {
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
pub(super) struct Position {
    pub(super) at: usize,
    pub(super) span: Range<usize>,
    /// Where they say it otherwise than it is written.
    pub(super) shown: Option<String>,
}

/// Whether nothing but space would be printed.
pub(super) fn is_blank(list: &List) -> bool {
    list.iter().all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
}
