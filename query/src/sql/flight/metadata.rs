//! The metadata commands of Flight SQL. Tables are listed with statements, so the caller's scope and limits apply.

use std::collections::HashMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::DataType::{self, Int32, UInt8, Utf8};
use arrow::datatypes::{Field, Schema};
use arrow_flight::sql::{Command, CommandGetTables};
use tonic::Status;

use super::{StartSql, invalid, server_info, unsupported};
use crate::sql::information_schema::{BASE_TABLE, CATALOG, SCHEMA, VIEW};

/// Maximum number of tables or columns in a response, which is built in memory.
const LISTED_MAX: usize = 200_000;
/// The name by which JDBC clients ask for a [`BASE_TABLE`].
const TABLE: &str = "TABLE";

/// The name and the type of a column, and whether it is nullable.
type Column = (&'static str, DataType, bool);

const PRIMARY_KEYS: [Column; 6] = [
    ("catalog_name", Utf8, true),
    ("db_schema_name", Utf8, true),
    ("table_name", Utf8, false),
    ("column_name", Utf8, false),
    ("key_name", Utf8, true),
    ("key_sequence", Int32, false),
];
const FOREIGN_KEYS: [Column; 13] = [
    ("pk_catalog_name", Utf8, true),
    ("pk_db_schema_name", Utf8, true),
    ("pk_table_name", Utf8, false),
    ("pk_column_name", Utf8, false),
    ("fk_catalog_name", Utf8, true),
    ("fk_db_schema_name", Utf8, true),
    ("fk_table_name", Utf8, false),
    ("fk_column_name", Utf8, false),
    ("key_sequence", Int32, false),
    ("fk_key_name", Utf8, true),
    ("pk_key_name", Utf8, true),
    ("update_rule", UInt8, false),
    ("delete_rule", UInt8, false),
];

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
        Command::CommandGetSqlInfo(request) => request.into_builder(&server_info::all()?).build()?,
        Command::CommandGetPrimaryKeys(_) => no_rows(&PRIMARY_KEYS),
        Command::CommandGetImportedKeys(_)
        | Command::CommandGetExportedKeys(_)
        | Command::CommandGetCrossReference(_) => no_rows(&FOREIGN_KEYS),
        other => return Err(unsupported(other.type_url())),
    })
}

fn no_rows(columns: &[Column]) -> RecordBatch {
    let fields =
        columns.iter().map(|(name, data_type, is_nullable)| Field::new(*name, data_type.clone(), *is_nullable));
    RecordBatch::new_empty(Schema::new(fields.collect::<Vec<_>>()).into())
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
    let asks_for = |kind: &str| request.table_types.iter().any(|it| it == kind);
    let base_table = if asks_for(TABLE) && !asks_for(BASE_TABLE) { TABLE } else { BASE_TABLE };
    let mut tables = request.into_builder();
    for [name, kind] in names {
        let kind = if kind == BASE_TABLE { base_table } else { kind.as_str() };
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
    let mut rows = start(text, LISTED_MAX + 1).await?;
    let mut all = Vec::new();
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
