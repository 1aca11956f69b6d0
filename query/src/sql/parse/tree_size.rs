//! Checks that a syntax tree only reads, and is shallow enough to plan.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Select, Statement, Visit, Visitor};

const EXPRESSION_DEPTH_MAX: usize = 256;
const READ_ONLY: &str = "SQL is read-only: only SELECT, EXPLAIN, DESCRIBE, SHOW TABLES and SHOW COLUMNS are supported";

pub(super) fn check(statement: &Statement) -> Result<(), String> {
    statement.visit(&mut Sizes::default()).break_value().map_or(Ok(()), Err)
}

#[derive(Default)]
struct Sizes {
    depth: usize,
}

impl Visitor for Sizes {
    type Break = String;

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<String> {
        match statement {
            Statement::Explain { analyze: true, .. } => ControlFlow::Break("EXPLAIN ANALYZE is not supported".into()),
            Statement::Query(_)
            | Statement::Explain { .. }
            | Statement::ExplainTable { .. }
            | Statement::ShowTables { .. }
            | Statement::ShowColumns { .. } => ControlFlow::Continue(()),
            _ => ControlFlow::Break(READ_ONLY.into()),
        }
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        if select.into.is_some() { ControlFlow::Break(READ_ONLY.into()) } else { ControlFlow::Continue(()) }
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<String> {
        self.depth += 1;
        if self.depth > EXPRESSION_DEPTH_MAX {
            return ControlFlow::Break(format!("an expression is nested more than {EXPRESSION_DEPTH_MAX} deep"));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<String> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
