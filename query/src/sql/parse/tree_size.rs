//! Checks that a syntax tree only reads, and is small enough to plan.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, ObjectName, Query, Select, Statement, TableFactor, Visit, Visitor,
};

const EXPRESSION_DEPTH_MAX: usize = 256;
/// Maximum number of `SELECT`s and tables. A common table expression counts at each use, because it is planned there.
const RELATIONS_MAX: usize = 256;
const GROUPING_SETS_MAX: usize = 64;
const READ_ONLY: &str = "SQL is read-only: only SELECT, EXPLAIN, DESCRIBE, SHOW TABLES and SHOW COLUMNS are supported";

pub(super) fn check(statement: &Statement) -> Result<(), String> {
    statement.visit(&mut Sizes::default()).break_value().map_or(Ok(()), Err)
}

fn grouping_sets(group_by: &GroupByExpr) -> usize {
    let GroupByExpr::Expressions(groups, _) = group_by else { return 1 };
    let sets = groups.iter().map(|group| match group {
        Expr::Cube(keys) => 2_usize.saturating_pow(keys.len() as u32),
        Expr::Rollup(keys) => keys.len() + 1,
        Expr::GroupingSets(sets) => sets.len().max(1),
        _ => 1,
    });
    sets.fold(1, usize::saturating_mul)
}

#[derive(Default)]
struct Sizes {
    depth: usize,
    relations: usize,
    /// The number of relations at the start of each enclosing query.
    starts: Vec<usize>,
    /// The names of common table expressions, by the address of their query.
    names: HashMap<*const Query, String>,
    relations_by_name: HashMap<String, usize>,
}

impl Sizes {
    fn add_relations(&mut self, count: usize) -> ControlFlow<String> {
        self.relations += count;
        if self.relations > RELATIONS_MAX {
            return ControlFlow::Break(format!("the statement has more than {RELATIONS_MAX} tables and subqueries"));
        }
        ControlFlow::Continue(())
    }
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

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.names.insert(std::ptr::from_ref(&*cte.query), cte.alias.name.value.clone());
        }
        self.starts.push(self.relations);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        let start = self.starts.pop().expect("the query has been entered");
        if let Some(name) = self.names.remove(&std::ptr::from_ref(query)) {
            let known = self.relations_by_name.entry(name).or_default();
            *known = (self.relations - start).max(*known);
            self.relations = start;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        if grouping_sets(&select.group_by) > GROUPING_SETS_MAX {
            return ControlFlow::Break(format!("GROUP BY has more than {GROUPING_SETS_MAX} grouping sets"));
        }
        if select.into.is_some() { ControlFlow::Break(READ_ONLY.into()) } else { self.add_relations(1) }
    }

    fn pre_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<String> {
        self.add_relations(1)
    }

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<String> {
        let parts: Vec<&str> = name.0.iter().filter_map(|part| Some(part.as_ident()?.value.as_str())).collect();
        self.add_relations(self.relations_by_name.get(&parts.join(".")).copied().unwrap_or(0))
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
