//! The syntax tree of a template.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::functions::Function;
use super::number::Number;

/// A template's body, and the templates that it defines.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) body: List,
    pub(crate) defined: BTreeMap<String, List>,
}

pub(crate) type List = Vec<Node>;

#[derive(Debug)]
pub(crate) enum Node {
    Text(String),
    /// A pipeline whose value is printed, unless it is assigned to a variable.
    Action(Pipeline),
    If(Branch),
    /// Like `if`, but sets the dot to the pipeline's value.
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

/// A sequence of commands. Each receives the value of the previous one as its last argument.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(crate) position: Position,
    /// The variables that receive the value. Only a `range` can have two.
    pub(crate) variables: Vec<String>,
    /// Whether the variables are assigned (`=`) instead of declared (`:=`).
    pub(crate) assigns: bool,
    pub(crate) commands: Vec<Command>,
}

/// A command with at least one operand. Further operands are the arguments of the first.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) position: Position,
    pub(crate) operands: Vec<Operand>,
}

/// A term followed by a chain of field accesses.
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

/// The location and source text of a node, for error messages.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) at: usize,
    pub(crate) span: Range<usize>,
    /// The text that errors show, if it differs from the source text.
    pub(crate) shown: Option<String>,
}

/// Returns whether the nodes print only whitespace.
pub(crate) fn is_blank(list: &List) -> bool {
    list.iter().all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
}
