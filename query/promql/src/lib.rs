//! The PromQL lexer, parser, syntax tree with spans, printer and test-script language.
//!
//! This crate evaluates nothing and performs no I/O. It turns text into trees or errors.

pub mod ast;
pub mod duration;
pub mod functions;
pub mod operators;
pub mod script;
pub mod series;
pub mod span;

mod check;
mod error;
mod json;
mod lexer;
mod literal;
mod parser;
mod pretty;
mod printer;
mod token;
mod value_type;

use pharos_model::Matcher;
use series::SeriesDescription;

pub use ast::{Expr, ExprKind};
pub use error::{ParseError, ParseErrors};
pub use functions::{Function, FunctionId};
pub use script::Script;
pub use span::Span;
pub use value_type::ValueType;

/// The maximum depth of an expression, in nodes. Deeper expressions are rejected, so that code can walk a tree
/// recursively. A chain of operators such as `a + b + c` is as deep as it has operands.
pub const DEPTH_MAX: usize = 256;

/// The maximum number of parentheses, calls, brackets and signs around any part of an expression.
pub const NESTING_MAX: usize = 100;

/// The maximum length of the input in bytes.
pub const TEXT_BYTES_MAX: usize = 512 * 1024;

/// Optional language features, each corresponding to a Prometheus feature flag. The default matches Prometheus 3.14,
/// where only duration expressions are enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParserOptions {
    /// `promql-experimental-functions`: the functions marked as experimental, `limitk` and `limit_ratio`.
    pub experimental_functions: bool,
    /// `promql-duration-expr`: arithmetic on durations in brackets and offsets.
    pub duration_expressions: bool,
    /// `promql-extended-range-selectors`: `anchored` and `smoothed`.
    pub extended_range_selectors: bool,
    /// `promql-binop-fill-modifiers`: `fill`, `fill_left`, `fill_right`.
    pub binop_fill_modifiers: bool,
    /// `type-and-unit-labels`: in a rule file, the type and unit in a rule's `metadata` are labels. Expressions are
    /// parsed alike with and without it.
    pub type_and_unit_labels: bool,
    /// `auto-recording-metadata`: a recording rule deduces those labels if its `metadata` lacks them.
    pub auto_recording_metadata: bool,
}

impl ParserOptions {
    /// All features of the language enabled.
    pub const ALL: Self = Self {
        experimental_functions: true,
        duration_expressions: true,
        extended_range_selectors: true,
        binop_fill_modifiers: true,
        type_and_unit_labels: true,
        auto_recording_metadata: false,
    };
    /// All features disabled.
    pub const NONE: Self = Self {
        experimental_functions: false,
        duration_expressions: false,
        extended_range_selectors: false,
        binop_fill_modifiers: false,
        type_and_unit_labels: false,
        auto_recording_metadata: false,
    };
}

impl Default for ParserOptions {
    fn default() -> Self {
        Self { duration_expressions: true, ..Self::NONE }
    }
}

/// Parses an expression and checks its types.
///
/// Errors read like those of Prometheus: `1:5: parse error: unexpected identifier "b" in aggregation`. The input is
/// rejected if it is longer than [`TEXT_BYTES_MAX`], is nested deeper than [`NESTING_MAX`], or yields a tree deeper
/// than [`DEPTH_MAX`].
pub fn parse_expr(text: &str, options: &ParserOptions) -> Result<Expr, ParseErrors> {
    parser::parse(text, options)
}

/// Parses a selector such as `up{job="x"}`, as used in the API's `match[]` parameters. A selector that matches every
/// series is accepted, because only some callers need to reject it.
pub fn parse_metric_selector(text: &str, options: &ParserOptions) -> Result<Vec<Matcher>, ParseErrors> {
    parser::parse_selector(text, options)
}

/// Parses one line of a series description.
///
/// `AxN` expands to N+1 times A. `A+BxN` expands to A followed by N values that each add B. `_xN` expands to N gaps.
pub fn parse_series_description(text: &str) -> Result<SeriesDescription, ParseErrors> {
    parser::parse_series(text)
}
