//! Adapts this module's tables to DataFusion's [`TableProvider`].
//!
//! The tables do not implement that trait themselves, because its `scan` is an `async_trait` method. The lifetime
//! bounds of such a method keep the compiler from caching its proof that `Expr` is `Send`, which takes seconds.

use std::fmt::Debug;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;

/// A physical plan that is being built.
pub(super) type Planning<'a> = BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>>;

/// What a statement reads from a table.
pub(super) struct TableRead<'a> {
    /// The positions of the columns, or `None` for all of them.
    pub projection: Option<&'a Vec<usize>>,
    /// The filters that [`Table::push_down`] accepted.
    pub filters: &'a [Expr],
}

/// A read-only table.
pub(super) trait Table: Debug + Send + Sync + 'static {
    const TYPE: TableType;

    fn schema(&self) -> SchemaRef;

    /// Returns whether a scan applies the filter, and whether it does so exactly.
    fn push_down(&self, filter: &Expr) -> TableProviderFilterPushDown;

    fn scan<'a>(&'a self, read: TableRead<'a>) -> Planning<'a>;
}

#[derive(Debug)]
pub(super) struct Provider<T>(pub T);

impl<T: Table> TableProvider for Provider<T> {
    fn schema(&self) -> SchemaRef {
        self.0.schema()
    }

    fn table_type(&self) -> TableType {
        T::TYPE
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters.iter().map(|filter| self.0.push_down(filter)).collect())
    }

    fn scan<'table, 'session, 'projection, 'filters, 'future>(
        &'table self,
        _session: &'session dyn Session,
        projection: Option<&'projection Vec<usize>>,
        filters: &'filters [Expr],
        _limit: Option<usize>,
    ) -> Planning<'future>
    where
        'table: 'future,
        'session: 'future,
        'projection: 'future,
        'filters: 'future,
    {
        self.0.scan(TableRead { projection, filters })
    }
}
