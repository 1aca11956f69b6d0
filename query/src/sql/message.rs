//! The messages between a node and its SQL processes. Both run the same binary, so the format has no version.
//!
//! A process has two sockets. Its standard input carries frames, each a length and a message. On its standard output,
//! its allocator asks for a total number of bytes and waits for one byte in reply.

use arrow::array::RecordBatch;
use arrow::error::ArrowError;
use arrow_ipc::reader::StreamReader;
use arrow_ipc::writer::StreamWriter;
use bytes::Bytes;
use pharos_model::{TimeRange, TimestampMs};

use super::format::Format;
use super::host::PromqlCall;
use crate::error::QueryError;
use crate::table_scan::TableScan;
use crate::wire::{WireFormat, wire_enum, wire_struct};

/// The argument that makes the binary run as a SQL process.
pub const CHILD_ARGUMENT: &str = "sql-process";
/// The usual size of a [`ToNode::Output`].
pub(super) const PIECE_BYTES: usize = 256 << 10;
/// The estimated size of the compiled patterns that one scan may bring to the nodes.
pub(super) const SCAN_REGEX_BYTES_MAX: usize = 8 << 20;

pub(super) enum ToChild {
    Start(Job),
    /// A part of the response to the call with this number.
    Reply(u64, Bytes),
    /// The response is complete. A call that fails has no end, because the node then kills the process.
    End(u64),
    LowerPriority,
}

pub(super) enum ToNode {
    /// A number and an encoded [`Call`]. Decoding it compiles patterns, which is work for the query threads.
    Call(u64, Bytes),
    /// The call may send one more reply.
    More(u64),
    Close(u64),
    Output(Bytes),
    Ended(Option<Failure>),
    /// All threads of the statement have stopped.
    Idle,
}

/// A statement to run.
pub(crate) struct Job {
    pub text: String,
    pub now_ms: TimestampMs,
    pub rows_max: usize,
    /// Without a format, each piece of the output is one [encoded batch](encode_batch).
    pub format: Option<Format>,
    pub threads: usize,
}

/// What a statement can ask of its node.
pub(super) enum Call {
    /// The replies are lists of names.
    Metrics,
    Labels(String),
    /// The reply to each of these is [`Opened`].
    OpenScan(String, TableScan),
    OpenPromql(PromqlCall),
    OpenHistory(String, TimeRange),
    /// Reads one share of an opened source. The replies are chunks, or batches for the history.
    Read(usize, usize),
    /// Says whether rows were dropped, before the end of the output is written. The replies are lists of warnings.
    Finish(bool),
}

/// A table that the node is ready to read.
#[derive(Debug, Default)]
pub(super) struct Opened {
    pub source: usize,
    /// The number of parts that can be read in parallel.
    pub shares: usize,
    /// What `EXPLAIN` shows for a scan.
    pub description: String,
    /// The label names of a PromQL result, or `None` if it is empty.
    pub labels: Option<Vec<String>>,
}

pub(super) enum Failure {
    Invalid(String),
    Execution(String),
    Internal(String),
}

wire_enum!(ToChild { 0 = Start(job), 1 = Reply(call, bytes), 2 = End(call), 3 = LowerPriority });
wire_enum!(ToNode {
    0 = Call(call, bytes),
    1 = More(call),
    2 = Close(call),
    3 = Output(bytes),
    4 = Ended(failure),
    5 = Idle,
});
wire_enum!(Call {
    0 = Metrics,
    1 = Labels(metric),
    2 = OpenScan(table, scan),
    3 = OpenPromql(call),
    4 = OpenHistory(table, range),
    5 = Read(source, share),
    6 = Finish(is_truncated),
});
wire_enum!(Failure { 0 = Invalid(reason), 1 = Execution(reason), 2 = Internal(reason) });
wire_enum!(Format { 0 = Json, 1 = Csv, 2 = Spreadsheet, 3 = Arrow, 4 = Parquet, 5 = ExactCsv });
wire_struct!(Job { text, now_ms, rows_max, format, threads });
wire_struct!(Opened { source, shares, description, labels });
wire_struct!(PromqlCall { text, start_ms, end_ms, step_ms });

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        // An error may quote a value of any length, and the node keeps it in its list of slow queries.
        const REASON_BYTES_MAX: usize = 8 << 10;
        let cut = |reason: String| match reason.split_at(reason.floor_char_boundary(REASON_BYTES_MAX)) {
            (all, "") => all.to_owned(),
            (start, _) => format!("{start}…"),
        };
        match error {
            QueryError::Parse(reason) => Self::Invalid(cut(reason)),
            QueryError::Internal(reason) => Self::Internal(cut(reason)),
            other => Self::Execution(cut(other.to_string())),
        }
    }
}

impl From<Failure> for QueryError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Invalid(reason) => Self::Parse(reason),
            Failure::Execution(reason) => Self::Execution(reason),
            Failure::Internal(reason) => Self::Internal(reason),
        }
    }
}

pub(super) fn frame(message: &impl WireFormat) -> Vec<u8> {
    let mut frame = vec![0; size_of::<u64>()];
    message.encode(&mut frame);
    let (length, rest) = frame.split_at_mut(size_of::<u64>());
    length.copy_from_slice(&(rest.len() as u64).to_le_bytes());
    frame
}

/// Encodes a batch together with its schema.
pub(super) fn encode_batch(batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
    let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
    writer.write(batch)?;
    writer.into_inner()
}

pub(super) fn decode_batch(bytes: &[u8]) -> Result<RecordBatch, ArrowError> {
    StreamReader::try_new(bytes, None)?.next().unwrap_or_else(|| Err(ArrowError::IpcError("no batch".into())))
}
