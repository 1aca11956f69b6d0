//! Starts SQL statements, and gives the engine the index and the limits of their callers.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_memory::Account;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, ReadScope, StringList, TimeRange};
use pharos_query::engine::{Reader, SqlRequest};
use pharos_query::sql::{Catalog, Format, Output, SqlRows};
use pharos_query::{QueryError, QueryOptions};
use pharos_write::tenant_limits::CheckedQuery;

use crate::App;
use crate::read::index_query::IndexRequest;

/// An authorized caller of SQL.
#[derive(Clone, Debug)]
pub struct SqlCaller {
    pub app: Arc<App>,
    pub scope: ReadScope,
    /// The time range that tables and their listings cover.
    pub range: TimeRange,
    pub options: QueryOptions,
}

impl SqlCaller {
    pub fn start(self, text: String, rows_max: usize) -> BoxFuture<'static, Result<SqlRows, QueryError>> {
        Box::pin(async move {
            let app = Arc::clone(&self.app);
            SqlRows::new(self.output(text, rows_max, None)?).await.map_err(|error| app.node.counted(error))
        })
    }

    /// Starts a statement whose result is encoded. Returns its first bytes, and the rest.
    pub fn export(
        self,
        text: String,
        rows_max: usize,
        format: Format,
    ) -> BoxFuture<'static, Result<(Vec<u8>, Output), QueryError>> {
        Box::pin(async move {
            let app = Arc::clone(&self.app);
            let mut output = self.output(text, rows_max, Some(format))?;
            let first = output.next().await.map_err(|error| app.node.counted(error))?;
            Ok((first.unwrap_or_default().into(), output))
        })
    }

    fn output(self, text: String, rows_max: usize, format: Option<Format>) -> Result<Output, QueryError> {
        let app = Arc::clone(&self.app);
        self.check(&text, 0)?;
        let options = QueryOptions { scope: Some(self.scope.clone()), reader: Reader::Sql, ..self.options.clone() };
        let tenant = self.scope.first().clone();
        let range = self.range;
        Ok(app.engine.sql(SqlRequest { tenant, text, range, rows_max, format, options, catalog: Box::new(self) }))
    }

    fn check(&self, text: &str, length_ms: i64) -> Result<(), QueryError> {
        let checked =
            self.app.node.limits().check_scoped_query(&self.scope, CheckedQuery::from_length(text, length_ms));
        checked.map_err(|error| QueryError::Parse(error.to_string()))
    }

    fn lookup(&self, matcher_sets: Vec<Vec<Matcher>>, memory: Arc<Account>) -> IndexRequest {
        IndexRequest {
            tenant: self.scope.first().clone(),
            matcher_sets,
            range: self.range,
            limit: usize::MAX,
            memory,
            outage: None,
        }
    }
}

impl Catalog for SqlCaller {
    fn metrics(&self, memory: Arc<Account>) -> BoxFuture<'_, Result<StringList, QueryError>> {
        self.app.node.scoped(&self.scope).label_values(METRIC_NAME, self.lookup(Vec::new(), memory)).boxed()
    }

    fn labels(&self, metric: String, memory: Arc<Account>) -> BoxFuture<'_, Result<StringList, QueryError>> {
        let request = self.lookup(vec![vec![Matcher::equal(METRIC_NAME, metric)]], memory);
        self.app.node.scoped(&self.scope).label_names(request).boxed()
    }

    fn check_length(&self, length_ms: i64) -> Result<(), QueryError> {
        self.check("", length_ms)
    }
}
