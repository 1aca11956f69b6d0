//! Encodes rows as they arrive.
//!
//! Invariant: the output of a statement that fails midway is not a valid document of its format.

mod json;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_ipc::writer::StreamWriter;
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::{EnabledStatistics, WriterProperties};

use self::json::JsonWriter;
use super::rows::SqlRows;
use crate::error::QueryError;

/// A row group is written once its buffers take this many bytes.
const ROW_GROUP_BYTES_MAX: usize = 8 << 20;

type EncodeError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Csv,
    /// Arrow's IPC stream format.
    Arrow,
    Parquet,
}

impl Format {
    pub fn named(name: &str) -> Option<Self> {
        let all = [("json", Self::Json), ("csv", Self::Csv), ("arrow", Self::Arrow), ("parquet", Self::Parquet)];
        all.into_iter().find(|(known, _)| *known == name).map(|(_, format)| format)
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Csv => "text/csv; charset=utf-8",
            Self::Arrow => "application/vnd.apache.arrow.stream",
            Self::Parquet => "application/vnd.apache.parquet",
        }
    }

    /// Returns the bytes that end a failed output: the start of an item that is never completed, and a line with the error.
    pub fn broken_end(self, error: &QueryError) -> Vec<u8> {
        let line = format!("\nerror: {}\n", error.to_string().replace('"', "'").replace('\n', " "));
        let start = match self {
            Self::Json | Self::Parquet => Vec::new(),
            Self::Csv => b"\"".to_vec(),
            Self::Arrow => [u32::MAX, (line.len() as u32 + 1).next_multiple_of(8)].map(u32::to_le_bytes).concat(),
        };
        [start, line.into_bytes()].concat()
    }
}

/// The encoded result of a statement. Dropping it cancels the statement.
pub struct Output {
    rows: SqlRows,
    /// `None` after the end.
    encoder: Option<Encoder>,
}

impl Output {
    pub fn new(rows: SqlRows, format: Format) -> Result<Self, QueryError> {
        Ok(Self { encoder: Some(Encoder::new(format, &rows.schema).map_err(unencodable)?), rows })
    }

    /// Returns the next bytes, which may be none, or `None` if the output is complete.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, QueryError> {
        let Some(mut encoder) = self.encoder.take() else { return Ok(None) };
        let batch = match encoder {
            Encoder::Json(_) => self.rows.next().await?,
            _ => self.rows.next_without_warnings().await?,
        };
        let warnings = self.rows.warnings.clone();
        let encoded = self.rows.threads.spawn(async move {
            match batch {
                Some(batch) => (encoder.write(&batch), Some(encoder)),
                None => (encoder.finish(&warnings), None),
            }
        });
        let (bytes, encoder) = encoded.await.map_err(|error| QueryError::Internal(error.to_string()))?;
        self.encoder = encoder;
        bytes.map(Some).map_err(unencodable)
    }
}

impl std::fmt::Debug for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Output").finish_non_exhaustive()
    }
}

fn unencodable(error: EncodeError) -> QueryError {
    QueryError::Execution(format!("the result cannot be written in this format: {error}"))
}

enum Encoder {
    Json(JsonWriter),
    Csv { needs_header: bool },
    Arrow(Box<StreamWriter<Vec<u8>>>),
    Parquet(Box<ArrowWriter<Vec<u8>>>),
}

impl Encoder {
    fn new(format: Format, schema: &SchemaRef) -> Result<Self, EncodeError> {
        Ok(match format {
            Format::Json => Self::Json(JsonWriter::new(schema)),
            Format::Csv => Self::Csv { needs_header: true },
            Format::Arrow => Self::Arrow(Box::new(StreamWriter::try_new(Vec::new(), schema)?)),
            Format::Parquet => {
                // Statistics of pages would stay in memory until the end of the file.
                let properties = WriterProperties::builder()
                    .set_compression(Compression::ZSTD(Default::default()))
                    .set_statistics_enabled(EnabledStatistics::Chunk);
                Self::Parquet(Box::new(ArrowWriter::try_new(Vec::new(), Arc::clone(schema), Some(properties.build()))?))
            }
        })
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::Json(writer) => writer.write(batch),
            Self::Csv { needs_header } => {
                let mut writer =
                    arrow::csv::WriterBuilder::new().with_header(std::mem::take(needs_header)).build(Vec::new());
                writer.write(batch)?;
                Ok(writer.into_inner())
            }
            Self::Arrow(writer) => {
                writer.write(batch)?;
                Ok(std::mem::take(writer.get_mut()))
            }
            Self::Parquet(writer) => {
                writer.write(batch)?;
                if writer.memory_size() >= ROW_GROUP_BYTES_MAX {
                    writer.flush()?;
                }
                Ok(std::mem::take(writer.inner_mut()))
            }
        }
    }

    fn finish(self, warnings: &[String]) -> Result<Vec<u8>, EncodeError> {
        Ok(match self {
            Self::Json(writer) => writer.finish(warnings),
            Self::Csv { .. } => Vec::new(),
            Self::Arrow(writer) => writer.into_inner()?,
            Self::Parquet(writer) => writer.into_inner()?,
        })
    }
}
