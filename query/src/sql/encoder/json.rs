//! Writes rows in the envelope of the Prometheus API. The status comes last, when it is known.

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use serde_json::{Value, json};

use super::EncodeError;

pub(super) struct JsonWriter {
    out: Vec<u8>,
    has_rows: bool,
}

impl JsonWriter {
    pub(super) fn new(schema: &Schema) -> Self {
        let columns = schema.fields().iter().map(|it| json!({"name": it.name(), "type": type_name(it.data_type())}));
        Self {
            out: format!(r#"{{"data":{{"columns":{},"rows":["#, columns.collect::<Value>()).into_bytes(),
            has_rows: false,
        }
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>, EncodeError> {
        let options = FormatOptions::new().with_display_error(false);
        let mut columns = Vec::new();
        let mut text = String::new();
        for array in batch.columns() {
            let is_bare = array.data_type().is_numeric() || *array.data_type() == DataType::Boolean;
            columns.push((ArrayFormatter::try_new(&**array, &options)?, array.logical_nulls(), is_bare));
        }

        for row in 0..batch.num_rows() {
            self.out.extend(std::mem::replace(&mut self.has_rows, true).then_some(b','));
            self.out.push(b'[');
            for (at, (formatter, nulls, is_bare)) in columns.iter().enumerate() {
                self.out.extend((at > 0).then_some(b','));
                text.clear();
                formatter.value(row).write(&mut text)?;
                if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                    self.out.extend_from_slice(b"null");
                } else if *is_bare {
                    self.out.extend_from_slice(quote_non_finite(&text).as_bytes());
                } else {
                    serde_json::to_writer(&mut self.out, &text)?;
                }
            }
            self.out.push(b']');
        }

        Ok(std::mem::take(&mut self.out))
    }

    pub(super) fn finish(mut self, warnings: &[String]) -> Vec<u8> {
        let warnings = if warnings.is_empty() { String::new() } else { format!(r#","warnings":{}"#, json!(warnings)) };
        self.out.extend_from_slice(format!(r#"]}},"status":"success"{warnings}}}"#).as_bytes());
        self.out
    }
}

fn quote_non_finite(number: &str) -> &str {
    match number {
        "NaN" => r#""NaN""#,
        "inf" => r#""+Inf""#,
        "-inf" => r#""-Inf""#,
        finite => finite,
    }
}

fn type_name(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::Timestamp(..) => "timestamp",
        DataType::Boolean => "boolean",
        integer if integer.is_integer() => "integer",
        number if number.is_numeric() => "double",
        _ => "string",
    }
}
