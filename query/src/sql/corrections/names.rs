//! Names the columns of a statement in which DataFusion gives two of them the same name, as in `SELECT ts, ts::date`.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::DataFusionError;
use datafusion::logical_expr::ScalarUDF;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Select,
    SelectItem, Statement, VisitMut, VisitorMut, visit_expressions_mut,
};

use super::conversion::Conversion;

pub(in crate::sql) fn has_equal_names(error: &DataFusionError) -> bool {
    let text = error.to_string();
    text.contains("require unique expression names") || text.contains("duplicate unqualified field name")
}

/// Gives each cast a name of its own. DataFusion names a cast after its operand, and the keys and aggregates of a `GROUP BY`
/// cannot have aliases.
pub(in crate::sql) fn name_casts(statement: &mut Statement) {
    let _ = visit_expressions_mut(statement, |expr| {
        if matches!(expr, Expr::Cast { expr: operand, .. } if !matches!(**operand, Expr::Value(_))) {
            let args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(expr.clone()))];
            let args = FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() };
            *expr = Expr::Function(Function {
                name: ObjectName::from(vec![Ident::new(Conversion::NamedCast.name())]),
                uses_odbc_syntax: false,
                parameters: FunctionArguments::None,
                args: FunctionArguments::List(args),
                filter: None,
                null_treatment: None,
                over: None,
                within_group: Vec::new(),
            });
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Returns the function that [`name_casts`] inserts, if it has this name.
pub(in crate::sql) fn cast_function(name: &str) -> Option<Arc<ScalarUDF>> {
    (name == Conversion::NamedCast.name()).then(|| Arc::new(Conversion::NamedCast.function()))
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
