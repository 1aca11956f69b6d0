//! The metadata commands of Flight SQL. Tables are listed with statements, so the caller's scope and limits apply.

use std::collections::HashMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{Field, Schema};
use arrow_flight::sql::metadata::SqlInfoDataBuilder;
use arrow_flight::sql::{Command, CommandGetTables, SqlInfo};
use tonic::Status;

use super::{StartSql, invalid, unsupported};
use crate::sql::information_schema::{BASE_TABLE, CATALOG, SCHEMA, VIEW};

/// Maximum number of tables or columns in a response, which is built in memory.
const LISTED_MAX: usize = 200_000;

pub(super) async fn respond(command: Command, start: &StartSql) -> Result<RecordBatch, Status> {
    Ok(match command {
        Command::CommandGetTables(request) => tables(request, start).await?,
        Command::CommandGetCatalogs(request) => {
            let mut list = request.into_builder();
            list.append(CATALOG);
            list.build()?
        }
        Command::CommandGetDbSchemas(request) => {
            let mut list = request.into_builder();
            list.append(CATALOG, SCHEMA);
            list.build()?
        }
        Command::CommandGetTableTypes(request) => {
            let mut list = request.into_builder();
            list.append(BASE_TABLE);
            list.append(VIEW);
            list.build()?
        }
        Command::CommandGetSqlInfo(request) => {
            let mut info = SqlInfoDataBuilder::new();
            info.append(SqlInfo::FlightSqlServerName, "Pharos");
            info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
            info.append(SqlInfo::FlightSqlServerReadOnly, true);
            info.append(SqlInfo::FlightSqlServerSql, true);
            info.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
            request.into_builder(&info.build()?).build()?
        }
        other => return Err(unsupported(other.type_url())),
    })
}

async fn tables(request: CommandGetTables, start: &StartSql) -> Result<RecordBatch, Status> {
    let pattern = request.table_name_filter_pattern.as_deref().unwrap_or("%").replace('\'', "''");
    let mut fields: HashMap<String, Vec<Field>> = HashMap::new();
    if request.include_schema {
        let columns = ["table_name", "column_name", "data_type"];
        for [table, column, data_type] in list(start, "columns", columns, &pattern).await? {
            fields.entry(table).or_default().push(Field::new(column, data_type.parse().map_err(invalid)?, true));
        }
    }
    let names = list(start, "tables", ["table_name", "table_type"], &pattern).await?;
    let mut tables = request.into_builder();
    for [name, kind] in names {
        tables.append(CATALOG, SCHEMA, &name, kind, &Schema::new(fields.remove(&name).unwrap_or_default()))?;
    }
    Ok(tables.build()?)
}

async fn list<const N: usize>(
    start: &StartSql,
    listing: &str,
    columns: [&'static str; N],
    pattern: &str,
) -> Result<Vec<[String; N]>, Status> {
    let text =
        format!("SELECT {} FROM information_schema.{listing} WHERE table_name LIKE '{pattern}'", columns.join(", "));
    let (mut rows, mut all) = (start(text, LISTED_MAX + 1).await?, Vec::new());
    while let Some(batch) = rows.next().await? {
        for row in 0..batch.num_rows() {
            all.push(std::array::from_fn(|at| batch.column(at).as_string::<i32>().value(row).to_owned()));
        }
    }
    if all.len() > LISTED_MAX {
        return Err(Status::resource_exhausted(format!(
            "more than {LISTED_MAX} {listing} match: filter by table name"
        )));
    }
    Ok(all)
}
