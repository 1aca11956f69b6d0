//! The syntax tree of a PromQL expression.
//!
//! Every [`Expr`] carries the span of its source text. Equality and hashing ignore spans and compare floats by their
//! bits, so that identical expressions at different positions are equal.
//!
//! A tree from [`crate::parse_expr`] has these invariants:
//!
//! - The types of operands and arguments have been checked.
//! - Its depth is at most [`crate::DEPTH_MAX`].
//! - [`VectorSelector::matchers`] includes the matcher for the metric name.
//!
//! Durations are stored as written. Those that use `step()` or `range()` have no value until the query's times are
//! known. See [`crate::duration`].

use std::hash::{Hash, Hasher};

use pharos_model::{Matcher, TimestampMs};

use crate::duration::DurationValue;
use crate::functions::Function;
pub use crate::literal::NumberLiteral;
pub use crate::operators::{AggregateOp, BinaryOp, UnaryOp};
use crate::span::Span;
pub use crate::value_type::ValueType;

/// A node of the syntax tree, with its position in the source text.
#[derive(Clone, Debug)]
pub struct Expr {
    pub span: Span,
    pub kind: ExprKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ExprKind {
    Number(NumberLiteral),
    String(StringLiteral),
    Vector(VectorSelector),
    Matrix(MatrixSelector),
    Subquery(Subquery),
    Call(Call),
    Aggregate(Aggregate),
    Binary(Binary),
    Unary(Unary),
    Paren(Box<Expr>),
}

/// A quoted string, with its escapes resolved.
///
/// The value is a byte string, because `"\xff"` is the single byte 0xff, as in Go. The parser rejects invalid UTF-8
/// where a string is used as a label name or in a matcher.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StringLiteral {
    pub value: Vec<u8>,
}

impl StringLiteral {
    /// Returns the value as a string, with U+FFFD in place of invalid UTF-8.
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }
}

/// The `@` modifier, which fixes the evaluation time of a selector or subquery independently of the query's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AtModifier {
    Timestamp(TimestampMs),
    /// `@ start()`: the first step of the query.
    Start,
    /// `@ end()`: the last step of the query.
    End,
}

/// An instant vector selector, such as `name{label="value"} offset 5m @ 10`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VectorSelector {
    /// The metric name written before the braces. It is `None` if there is none, even if a matcher fixes the name.
    pub name: Option<String>,
    /// All matchers in source order. The matcher for `name`, if there is one, comes last.
    pub matchers: Vec<Matcher>,
    /// The offset, or zero if there is none. A negative offset looks into the future.
    pub offset: DurationValue,
    pub at: Option<AtModifier>,
    pub anchored: bool,
    pub smoothed: bool,
    /// Whether the selector may match all series. This is set on the second argument of `info()`.
    pub bypass_empty_matcher_check: bool,
}

/// A range selector, `selector[range]`. An offset or `@` after the brackets is stored in the selector.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MatrixSelector {
    pub selector: VectorSelector,
    pub range: DurationValue,
}

/// A subquery, `expr[range:step]`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Subquery {
    pub expr: Box<Expr>,
    pub range: DurationValue,
    /// The step, or `None` to use the engine's default evaluation interval.
    pub step: Option<DurationValue>,
    pub offset: DurationValue,
    pub at: Option<AtModifier>,
}

/// A function call, `function(args)`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    pub function: &'static Function,
    pub args: Vec<Expr>,
}

/// An aggregation, `op by (grouping) (param, expr)`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Aggregate {
    pub op: AggregateOp,
    pub expr: Box<Expr>,
    /// The parameter, which is present exactly if [`AggregateOp::has_param`] is true.
    pub param: Option<Box<Expr>>,
    pub grouping: Vec<String>,
    /// Whether the clause is `without (grouping)` instead of `by (grouping)`.
    pub without: bool,
}

/// A binary operation, `lhs op rhs`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Binary {
    pub op: BinaryOp,
    pub lhs: Box<Expr>,
    pub rhs: Box<Expr>,
    /// Whether the `bool` modifier is set, which makes a comparison return 0 or 1 instead of filtering.
    pub return_bool: bool,
    /// The vector matching, which is present exactly if both operands are instant vectors.
    pub matching: Option<VectorMatching>,
}

/// A unary operation, `op expr`. A sign before a number literal becomes part of the literal instead.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Unary {
    pub op: UnaryOp,
    pub expr: Box<Expr>,
}

/// The number of series from each side that one match group may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cardinality {
    OneToOne,
    /// `group_left`.
    ManyToOne,
    /// `group_right`.
    OneToMany,
    /// Set operators.
    ManyToMany,
}

impl Cardinality {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OneToOne => "one-to-one",
            Self::ManyToOne => "many-to-one",
            Self::OneToMany => "one-to-many",
            Self::ManyToMany => "many-to-many",
        }
    }
}

/// The rules by which a binary operator matches the series of its two operands.
#[derive(Clone, Debug)]
pub struct VectorMatching {
    pub card: Cardinality,
    /// Labels of `on (...)` or `ignoring (...)`.
    pub labels: Vec<String>,
    /// Whether the clause is `on` instead of `ignoring`.
    pub on: bool,
    /// Labels that `group_left (...)` or `group_right (...)` copies from the "one" side.
    pub include: Vec<String>,
    /// The value to use for the left operand when a right series has no match.
    pub fill_left: Option<f64>,
    /// The value to use for the right operand when a left series has no match.
    pub fill_right: Option<f64>,
}

impl Expr {
    pub fn new(span: Span, kind: ExprKind) -> Self {
        Self { span, kind }
    }

    pub fn value_type(&self) -> ValueType {
        match &self.kind {
            ExprKind::Number(_) => ValueType::Scalar,
            ExprKind::String(_) => ValueType::String,
            ExprKind::Vector(_) | ExprKind::Aggregate(_) => ValueType::Vector,
            ExprKind::Matrix(_) | ExprKind::Subquery(_) => ValueType::Matrix,
            ExprKind::Call(call) => call.function.returns,
            ExprKind::Binary(binary) => match (binary.lhs.value_type(), binary.rhs.value_type()) {
                (ValueType::Scalar, ValueType::Scalar) => ValueType::Scalar,
                _ => ValueType::Vector,
            },
            ExprKind::Unary(unary) => unary.expr.value_type(),
            ExprKind::Paren(inner) => inner.value_type(),
        }
    }

    /// Returns the direct child expressions in Prometheus' order, in which an aggregation's operand precedes its
    /// parameter.
    pub fn children(&self) -> Vec<&Expr> {
        match &self.kind {
            ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Vector(_) | ExprKind::Matrix(_) => Vec::new(),
            ExprKind::Subquery(subquery) => vec![&subquery.expr],
            ExprKind::Call(call) => call.args.iter().collect(),
            ExprKind::Aggregate(aggregate) => {
                std::iter::once(&*aggregate.expr).chain(aggregate.param.as_deref()).collect()
            }
            ExprKind::Binary(binary) => vec![&binary.lhs, &binary.rhs],
            ExprKind::Unary(unary) => vec![&unary.expr],
            ExprKind::Paren(inner) => vec![inner],
        }
    }

    /// Returns the same children as [`Expr::children`], mutably.
    pub fn children_mut(&mut self) -> Vec<&mut Expr> {
        match &mut self.kind {
            ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Vector(_) | ExprKind::Matrix(_) => Vec::new(),
            ExprKind::Subquery(subquery) => vec![&mut subquery.expr],
            ExprKind::Call(call) => call.args.iter_mut().collect(),
            ExprKind::Aggregate(aggregate) => {
                std::iter::once(&mut *aggregate.expr).chain(aggregate.param.as_deref_mut()).collect()
            }
            ExprKind::Binary(binary) => vec![&mut binary.lhs, &mut binary.rhs],
            ExprKind::Unary(unary) => vec![&mut unary.expr],
            ExprKind::Paren(inner) => vec![inner],
        }
    }

    /// Calls `visit` on this node and then on all its descendants, depth first and left to right.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        visit(self);
        for child in self.children() {
            child.walk(visit);
        }
    }

    /// Visits the nodes like [`Expr::walk`], mutably. `visit` sees a node before its children.
    pub fn walk_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        visit(self);
        for child in self.children_mut() {
            child.walk_mut(visit);
        }
    }

    /// Returns the selector of a vector or matrix selector node.
    pub fn selector(&self) -> Option<&VectorSelector> {
        match &self.kind {
            ExprKind::Vector(selector) => Some(selector),
            ExprKind::Matrix(matrix) => Some(&matrix.selector),
            _ => None,
        }
    }

    /// Returns the same selector as [`Expr::selector`], mutably.
    pub fn selector_mut(&mut self) -> Option<&mut VectorSelector> {
        match &mut self.kind {
            ExprKind::Vector(selector) => Some(selector),
            ExprKind::Matrix(matrix) => Some(&mut matrix.selector),
            _ => None,
        }
    }

    /// Returns the expression inside any number of parentheses.
    pub fn without_parens(&self) -> &Expr {
        let mut expr = self;
        while let ExprKind::Paren(inner) = &expr.kind {
            expr = inner;
        }
        expr
    }
}

impl PartialEq for Expr {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

impl Eq for Expr {}

impl Hash for Expr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
    }
}

impl VectorMatching {
    fn key(&self) -> impl Eq + Hash {
        (
            self.card,
            &self.labels,
            self.on,
            &self.include,
            self.fill_left.map(f64::to_bits),
            self.fill_right.map(f64::to_bits),
        )
    }
}

impl PartialEq for VectorMatching {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for VectorMatching {}

impl Hash for VectorMatching {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}
