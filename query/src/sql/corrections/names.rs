//! Names the columns of a statement in which DataFusion gives two of them the same name, as in `SELECT ts, ts::date`.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::common::DataFusionError;
use datafusion::sql::sqlparser::ast::{Expr, Ident, Select, SelectItem, Statement, VisitMut, VisitorMut};

pub(in crate::sql) fn has_equal_names(error: &DataFusionError) -> bool {
    error.to_string().contains("require unique expression names")
}

/// Names each computed column after its text. A repeated name gets the position of its column as a suffix.
pub(in crate::sql) fn name_columns(statement: &mut Statement) {
    let _ = statement.visit(&mut Namer);
}

struct Namer;

impl VisitorMut for Namer {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
        let mut taken = HashSet::new();
        for (at, item) in select.projection.iter_mut().enumerate() {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let (name, is_column) = match &*expr {
                Expr::Identifier(column) => (column.value.clone(), true),
                other => (other.to_string(), false),
            };
            let is_repeated = !taken.insert(name.clone()) || (is_column && has_wildcard);
            if is_repeated || !(is_column || matches!(expr, Expr::CompoundIdentifier(_))) {
                let alias = Ident::with_quote('"', if is_repeated { format!("{name}_{}", at + 1) } else { name });
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
        ControlFlow::Continue(())
    }
}
