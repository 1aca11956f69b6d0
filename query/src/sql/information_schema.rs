//! The tables of `information_schema`, which list what the caller may read.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::{Fields, SchemaRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use futures::{StreamExt, stream};

use super::client::Client;
use super::columns::{Columns, batch_of, texts};
use super::filters::Condition;
use super::history::Kind;
use super::message::Call;
use super::provider::{Planning, Table, TableRead};
use super::stream_plan::stream_plan;
use super::table::{labels_of, matchers_of};

pub(super) const CATALOG: &str = "pharos";
pub(super) const SCHEMA: &str = "public";
pub(super) const BASE_TABLE: &str = "BASE TABLE";
pub(super) const VIEW: &str = "VIEW";
const TABLE_NAME: &str = "table_name";
const TABLES_PER_BATCH: usize = 1024;

#[derive(Clone, Debug)]
pub(super) enum Listing {
    Schemata,
    Tables,
    Columns,
}

#[derive(Clone, Debug)]
pub(super) struct ListingTable {
    pub client: Arc<Client>,
    pub listing: Listing,
}

impl ListingTable {
    /// Returns the names of the tables that may pass the filters, grouped into batches.
    async fn names(&self, filters: &[Expr]) -> Result<Vec<Vec<String>>> {
        let per_batch = match self.listing {
            Listing::Schemata => return Ok(vec![Vec::new()]),
            Listing::Tables => TABLES_PER_BATCH,
            Listing::Columns => 1,
        };
        let metrics = self.client.texts(Call::Metrics).await?;
        let matchers = matchers_of(filters, &Columns::of_labels(&[TABLE_NAME.to_owned()]));
        let mut names: Vec<&str> = metrics.iter().map(String::as_str).collect();
        names.extend(Kind::ALL.map(Kind::table));
        names.retain(|name| matchers.iter().all(|matcher| matcher.matches(name)));
        names.sort();
        names.dedup();
        Ok(names.chunks(per_batch).map(|part| part.iter().map(|name| (*name).to_owned()).collect()).collect())
    }

    async fn batch(&self, names: &[String]) -> Result<RecordBatch> {
        Ok(match &self.listing {
            Listing::Schemata => schemata(),
            Listing::Tables => tables(names),
            Listing::Columns => {
                let schema = match Kind::of(&names[0]) {
                    Some(kind) => kind.schema(),
                    None => Columns::of_labels(&labels_of(&self.client, &names[0]).await?.unwrap_or_default()).schema(),
                };
                columns(&names[0], schema.fields())
            }
        })
    }
}

impl Table for ListingTable {
    const TYPE: TableType = TableType::View;

    fn schema(&self) -> SchemaRef {
        match self.listing {
            Listing::Schemata => schemata().schema(),
            Listing::Tables => tables(&[]).schema(),
            Listing::Columns => columns("", &Fields::empty()).schema(),
        }
    }

    fn push_down(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match Condition::of(filter) {
            Some(condition) if condition.column == TABLE_NAME => TableProviderFilterPushDown::Inexact,
            _ => TableProviderFilterPushDown::Unsupported,
        }
    }

    fn scan<'a>(&'a self, TableRead { projection, filters }: TableRead<'a>) -> Planning<'a> {
        Box::pin(async move {
            let kept = projection.cloned().unwrap_or_else(|| (0..self.schema().fields().len()).collect());
            let schema = Arc::new(self.schema().project(&kept)?);
            let shared = Arc::new((self.clone(), self.names(filters).await?, kept));
            Ok(stream_plan("InformationSchema".to_owned(), schema, 1, move |_| {
                let shared = Arc::clone(&shared);
                let batches = stream::iter(0..shared.1.len()).then(move |at| {
                    let shared = Arc::clone(&shared);
                    async move {
                        let (table, names, kept) = &*shared;
                        table.batch(&names[at]).await?.project(kept).map_err(DataFusionError::from)
                    }
                });
                batches.boxed()
            }))
        })
    }
}

fn schemata() -> RecordBatch {
    batch_of([("catalog_name", texts([CATALOG])), ("schema_name", texts([SCHEMA]))])
}

fn tables(names: &[String]) -> RecordBatch {
    batch_of([
        ("table_catalog", texts(names.iter().map(|_| CATALOG))),
        ("table_schema", texts(names.iter().map(|_| SCHEMA))),
        (TABLE_NAME, texts(names)),
        ("table_type", texts(names.iter().map(|name| Kind::of(name).map_or(BASE_TABLE, |_| VIEW)))),
    ])
}

fn columns(table: &str, fields: &Fields) -> RecordBatch {
    let positions: ArrayRef = Arc::new(Int64Array::from_iter_values(1..=fields.len() as i64));
    batch_of([
        ("table_catalog", texts(fields.iter().map(|_| CATALOG))),
        ("table_schema", texts(fields.iter().map(|_| SCHEMA))),
        (TABLE_NAME, texts(fields.iter().map(|_| table))),
        ("column_name", texts(fields.iter().map(|field| field.name()))),
        ("ordinal_position", positions),
        ("is_nullable", texts(fields.iter().map(|field| if field.is_nullable() { "YES" } else { "NO" }))),
        ("data_type", texts(fields.iter().map(|field| field.data_type().to_string()))),
    ])
}
