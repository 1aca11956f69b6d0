//! Turns `USING` into `ON`, and the merged columns into expressions.
//!
//! DataFusion keeps a column of each table. It takes the first for an unqualified name, and the first in alphabetical
//! order for `*`, which are wrong after outer joins. In `WHERE`, or with three tables, it calls the name ambiguous.

use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result, plan_err};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Join, JoinConstraint, JoinOperator, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr,
    Statement, TableAlias, TableFactor, TableWithJoins, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};

pub(super) fn resolve(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Resolver).break_value().map_or(Ok(()), Err)
}

struct Resolver;

impl VisitorMut for Resolver {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<DataFusionError> {
        resolve_body(&mut query.body, query.order_by.as_mut())
            .err()
            .map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

fn resolve_body(body: &mut SetExpr, order_by: Option<&mut OrderBy>) -> Result<()> {
    match body {
        SetExpr::SetOperation { left, right, .. } => resolve_body(left, None).and_then(|()| resolve_body(right, None)),
        SetExpr::Select(select) => {
            let mut survey = Survey::default();
            select.from.iter_mut().for_each(|from| survey.add(from));
            if survey.sides.is_empty() {
                return Ok(());
            }

            let mut resolved = select.clone();
            if resolve_select(&mut resolved, order_by).is_some() {
                *select = resolved;
            } else if survey.would_lose_keys(select) {
                return plan_err!("this outer join cannot merge the columns of USING or NATURAL: use ON");
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Which side of a join has the value of a merged column.
#[derive(Clone, Copy, PartialEq)]
enum Side {
    Both,
    Left,
    Right,
    Either,
}

fn parts_of(join: &mut Join) -> Option<(Side, &mut JoinConstraint)> {
    match &mut join.join_operator {
        JoinOperator::Join(it) | JoinOperator::Inner(it) | JoinOperator::CrossJoin(it) => Some((Side::Both, it)),
        JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => Some((Side::Left, it)),
        JoinOperator::Right(it) | JoinOperator::RightOuter(it) => Some((Side::Right, it)),
        JoinOperator::FullOuter(it) => Some((Side::Either, it)),
        _ => None,
    }
}

#[derive(Default)]
struct Survey {
    /// One for each join that merges columns.
    sides: Vec<Side>,
    tables: Vec<Option<String>>,
}

impl Survey {
    /// Returns whether DataFusion would show a key of a table that may lack the row.
    fn would_lose_keys(&self, select: &Select) -> bool {
        let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
        let shows_later_table = has_wildcard && !self.tables.is_sorted();
        self.sides.iter().any(|side| *side != Side::Both && (*side != Side::Left || shows_later_table))
    }

    fn add(&mut self, from: &mut TableWithJoins) {
        // Joins associate to the left, so these parentheses have no effect.
        while let TableFactor::NestedJoin { table_with_joins: inner, alias: None } = &from.relation {
            let joins = [inner.joins.clone(), std::mem::take(&mut from.joins)].concat();
            *from = TableWithJoins { relation: inner.relation.clone(), joins };
        }
        for table in std::iter::once(&mut from.relation).chain(from.joins.iter_mut().map(|join| &mut join.relation)) {
            if let TableFactor::NestedJoin { table_with_joins: inner, .. } = table {
                self.add(inner);
            } else {
                self.tables.push(name_of(table).map(|name| name.value));
            }
        }
        for (side, constraint) in from.joins.iter_mut().filter_map(parts_of) {
            if matches!(constraint, JoinConstraint::Using(_) | JoinConstraint::Natural) {
                self.sides.push(side);
            }
        }
    }
}

/// Returns the name by which DataFusion qualifies the columns of a table.
fn name_of(table: &TableFactor) -> Option<Ident> {
    match table {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(alias.name.clone())
        }
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident().cloned(),
        TableFactor::Table { name, .. } => Some(Ident::with_quote('"', format!("{name}()"))),
        _ => None,
    }
}

/// The merged columns of a `FROM` clause.
#[derive(Default)]
struct Merged {
    columns: Vec<MergedColumn>,
    /// Each table, and its columns that were merged into those of an earlier one.
    tables: Vec<(Ident, Vec<String>)>,
    /// The number of enclosing subqueries, whose names have their own scope.
    depth: usize,
}

struct MergedColumn {
    name: Ident,
    /// The table in whose place `*` shows it.
    table: Ident,
    value: Expr,
}

/// Returns `None`, and leaves `order_by` unchanged, if the rewrite would need the columns of the tables.
fn resolve_select(select: &mut Select, order_by: Option<&mut OrderBy>) -> Option<()> {
    let mut merged = Merged::default();
    select.from.iter_mut().try_for_each(|from| merged.add(from))?;

    let mut items = Vec::new();
    for item in std::mem::take(&mut select.projection) {
        match item {
            SelectItem::Wildcard(options) if options.to_string().is_empty() => items.extend(merged.wildcard()?),
            SelectItem::Wildcard(_) => return None,
            SelectItem::UnnamedExpr(Expr::Identifier(name)) if merged.value(&name).is_some_and(is_computed) => {
                items.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(name.clone()), alias: name });
            }
            other => items.push(other),
        }
    }
    select.projection = items;

    // The conditions of the joins were resolved with the columns that had been merged before each.
    let from = std::mem::take(&mut select.from);
    let _ = select.visit(&mut merged);
    select.from = from;

    if let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order_by {
        // A result column hides the merged column of the same name.
        let is_result = |name: &Ident| {
            let has_name = |item: &SelectItem| match item {
                SelectItem::ExprWithAlias { alias, .. } => alias.value == name.value,
                SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => {
                    parts.last().is_some_and(|column| column.value == name.value)
                }
                _ => false,
            };
            select.projection.iter().any(has_name)
        };
        for key in keys.iter_mut().filter(|key| !matches!(&key.expr, Expr::Identifier(name) if is_result(name))) {
            let _ = key.visit(&mut merged);
        }
    }

    Some(())
}

fn is_computed(value: &Expr) -> bool {
    !matches!(value, Expr::CompoundIdentifier(_))
}

impl Merged {
    fn value(&self, name: &Ident) -> Option<&Expr> {
        self.columns.iter().find(|column| column.name.value == name.value).map(|column| &column.value)
    }

    fn add(&mut self, from: &mut TableWithJoins) -> Option<()> {
        let first = self.add_table(&mut from.relation)?;
        let earlier = self.columns.len();
        for (at, join) in from.joins.iter_mut().enumerate() {
            let right = self.add_table(&mut join.relation)?;
            let (side, constraint) = parts_of(join)?;
            match constraint {
                JoinConstraint::Natural => return None,
                JoinConstraint::None => {}
                JoinConstraint::On(condition) => _ = condition.visit(self),
                JoinConstraint::Using(keys) => {
                    let mut equalities = Vec::new();
                    for key in keys {
                        let [name] = &key.0[..] else { return None };
                        let name = name.as_ident()?;
                        if at == 0 {
                            let value = Expr::CompoundIdentifier(vec![first.clone(), name.clone()]);
                            self.columns.push(MergedColumn { name: name.clone(), table: first.clone(), value });
                        }

                        let column = self.columns[earlier..].iter_mut().find(|it| it.name.value == name.value)?;
                        let left = column.value.to_string();
                        let right = format!("{right}.{name}");
                        equalities.push(format!("{left} = {right}"));
                        match side {
                            Side::Both | Side::Left => {}
                            Side::Right => column.value = parsed(&right, |it| it.parse_expr())?,
                            Side::Either => {
                                column.value = parsed(&format!("coalesce({left}, {right})"), |it| it.parse_expr())?
                            }
                        }
                        self.tables.last_mut()?.1.push(name.to_string());
                    }

                    *constraint = JoinConstraint::On(parsed(&equalities.join(" AND "), |it| it.parse_expr())?);
                }
            }
        }

        Some(())
    }

    /// Returns the name that qualifies the columns of a table, which is given one if it has none.
    fn add_table(&mut self, table: &mut TableFactor) -> Option<Ident> {
        let known = name_of(table).filter(|name| self.tables.iter().all(|(other, _)| other.value != name.value));
        let name = match (known, table) {
            (Some(name), _) => name,
            (None, TableFactor::Table { alias, args: Some(_), .. } | TableFactor::Derived { alias, .. }) => {
                let name = Ident::with_quote('"', format!("#{}", self.tables.len() + 1));
                alias.get_or_insert(TableAlias { explicit: true, name, columns: Vec::new(), at: None }).name.clone()
            }
            (None, _) => return None,
        };
        self.tables.push((name.clone(), Vec::new()));
        Some(name)
    }

    /// Returns the items that `*` stands for.
    fn wildcard(&self) -> Option<Vec<SelectItem>> {
        let clause = |keyword, list: &[String]| {
            if list.is_empty() { String::new() } else { format!("{keyword} ({})", list.join(", ")) }
        };
        let item = |(table, excluded): &(Ident, Vec<String>)| {
            let changed = self.columns.iter().filter(|it| it.table == *table);
            let changed = changed.filter(|it| it.value.to_string() != format!("{table}.{}", it.name));
            let replaced: Vec<_> = changed.map(|it| format!("{} AS {}", it.value, it.name)).collect();
            let text = format!("{table}.* {} {}", clause("EXCLUDE", excluded), clause("REPLACE", &replaced));
            parsed(&text, |it| it.parse_select_item())
        };
        self.tables.iter().map(item).collect()
    }
}

impl VisitorMut for Merged {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Identifier(name) = &*expr
            && let Some(value) = self.value(name).filter(|_| self.depth == 0)
        {
            *expr = value.clone();
        }
        ControlFlow::Continue(())
    }
}

fn parsed<T>(text: &str, parse: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>) -> Option<T> {
    parse(&mut Parser::new(&GenericDialect {}).try_with_sql(text).ok()?).ok()
}
