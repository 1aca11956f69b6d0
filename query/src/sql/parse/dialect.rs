//! The SQL dialect, which also bounds the parser's work. The parser backtracks, so an error inside nested expressions
//! can take exponential time.

use std::any::TypeId;
use std::cell::Cell;

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};

/// Maximum number of attempts to parse an expression in one statement.
const ATTEMPTS_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct BoundedDialect {
    attempts: Cell<usize>,
}

impl BoundedDialect {
    pub(super) fn is_exhausted(&self) -> bool {
        self.attempts.get() > ATTEMPTS_MAX
    }
}

macro_rules! enable {
    ($($feature:ident),* $(,)?) => {
        $(fn $feature(&self) -> bool {
            true
        })*
    };
}

impl Dialect for BoundedDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<GenericDialect>()
    }

    fn is_identifier_start(&self, c: char) -> bool {
        c.is_alphabetic() || c == '_'
    }

    fn is_identifier_part(&self, c: char) -> bool {
        c.is_alphanumeric() || c == '_'
    }

    fn parse_prefix(&self, _: &mut Parser) -> Option<Result<Expr, ParserError>> {
        self.attempts.set(self.attempts.get() + 1);
        self.is_exhausted().then_some(Err(ParserError::RecursionLimitExceeded))
    }

    enable!(
        allow_extract_single_quotes,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        supports_parens_around_table_factor,
        supports_select_wildcard_except,
        supports_select_wildcard_exclude,
        supports_select_wildcard_replace,
        supports_string_escape_constant,
        supports_window_clause_named_window_reference,
        supports_window_function_null_treatment_arg,
    );
}
