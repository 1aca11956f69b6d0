//! Encodes rows as they arrive, and sends them to the node.
//!
//! Invariant: the output of a statement that fails midway is not a valid document of its format.

mod json;
mod spreadsheet;

use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::SchemaRef;
use arrow_ipc::writer::StreamWriter;
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::{EnabledStatistics, WriterProperties};

use self::json::JsonWriter;
use self::spreadsheet::{BYTE_ORDER_MARK, with_protected_formulas, with_protected_texts};
use super::client::Client;
use super::format::Format;
use super::message::{PIECE_BYTES, ToNode, encode_batch};
use crate::error::QueryError;

/// A row group is written once its buffers take this many bytes.
const ROW_GROUP_BYTES_MAX: usize = 8 << 20;

type EncodeError = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Encoder {
    /// `None` if the node wants batches.
    writer: Option<Writer>,
    client: Arc<Client>,
}

impl Encoder {
    pub(super) fn new(format: Option<Format>, schema: &SchemaRef, client: Arc<Client>) -> Result<Self, QueryError> {
        Ok(Self { writer: format.map(|format| Writer::new(format, schema)).transpose().map_err(unencodable)?, client })
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<(), QueryError> {
        // The rows are encoded in slices, because their text can be much larger than the batch.
        let bytes: usize = batch.columns().iter().filter_map(|it| it.to_data().get_slice_memory_size().ok()).sum();
        let step = (batch.num_rows() / bytes.div_ceil(PIECE_BYTES).max(1)).max(1);
        for start in (0..batch.num_rows().max(1)).step_by(step) {
            let slice = batch.slice(start, step.min(batch.num_rows() - start));
            match &mut self.writer {
                Some(writer) => send_in_pieces(&self.client, writer.write(&slice).map_err(unencodable)?.into()),
                None => {
                    let encoded = encode_batch(&slice).map_err(|error| unencodable(error.into()))?;
                    self.client.send(&ToNode::Output(encoded.into()));
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self, warnings: &[String]) -> Result<(), QueryError> {
        if let Some(writer) = self.writer {
            send_in_pieces(&self.client, writer.finish(warnings).map_err(unencodable)?.into());
            // The node attaches its warnings to each piece, so there must be one after the last warning.
            self.client.send(&ToNode::Output(Bytes::new()));
        }
        Ok(())
    }
}

fn send_in_pieces(client: &Client, mut bytes: Bytes) {
    while !bytes.is_empty() {
        client.send(&ToNode::Output(bytes.split_to(PIECE_BYTES.min(bytes.len()))));
    }
}

fn csv(batch: &RecordBatch, has_header: bool, start: Vec<u8>) -> Result<Vec<u8>, EncodeError> {
    let mut writer = arrow::csv::WriterBuilder::new().with_header(has_header).build(start);
    writer.write(batch)?;
    Ok(writer.into_inner())
}

fn unencodable(error: EncodeError) -> QueryError {
    QueryError::Execution(format!("the result cannot be written in this format: {error}"))
}

enum Writer {
    Json(JsonWriter),
    Csv { needs_header: bool },
    ExactCsv { needs_header: bool },
    Spreadsheet { needs_header: bool },
    Arrow(Box<StreamWriter<Vec<u8>>>),
    Parquet(Box<ArrowWriter<Vec<u8>>>),
}

impl Writer {
    fn new(format: Format, schema: &SchemaRef) -> Result<Self, EncodeError> {
        Ok(match format {
            Format::Json => Self::Json(JsonWriter::new(schema)),
            Format::Csv => Self::Csv { needs_header: true },
            Format::ExactCsv => Self::ExactCsv { needs_header: true },
            Format::Spreadsheet => Self::Spreadsheet { needs_header: true },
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
                csv(&with_protected_formulas(batch)?, std::mem::take(needs_header), Vec::new())
            }
            Self::ExactCsv { needs_header } => csv(batch, std::mem::take(needs_header), Vec::new()),
            Self::Spreadsheet { needs_header } => {
                let start = if *needs_header { BYTE_ORDER_MARK } else { "" };
                csv(&with_protected_texts(batch)?, std::mem::take(needs_header), start.into())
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
            Self::Csv { .. } | Self::ExactCsv { .. } | Self::Spreadsheet { .. } => Vec::new(),
            Self::Arrow(writer) => writer.into_inner()?,
            Self::Parquet(writer) => writer.into_inner()?,
        })
    }
}
