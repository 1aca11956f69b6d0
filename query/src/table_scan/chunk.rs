//! The unit in which a scan returns rows. Labels are stored once for consecutive rows that share them.

use datafusion::common::Result;
use pharos_model::{LabelSet, TimestampMs};
use tokio::sync::mpsc;

use super::summary::Summary;
use crate::error::{QueryError, fail};
use crate::exec::context::PHASE_EVALUATION;
use crate::wire::wire_struct;

const CHUNK_ROWS_MAX: usize = 8192;
/// A chunk also ends when its labels take this many bytes once they are repeated for each row.
const CHUNK_LABEL_BYTES_MAX: usize = 1 << 20;

/// The timestamp and the value of a sample.
pub(crate) type Row = (TimestampMs, Option<f64>);

/// Rows that are either all samples or all summaries.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// The labels of consecutive rows, and the number of those rows.
    pub runs: Vec<(LabelSet, usize)>,
    pub samples: Vec<Row>,
    pub summaries: Vec<Summary>,
}

wire_struct!(Chunk { runs, samples, summaries });

impl Chunk {
    pub(crate) fn rows(&self) -> usize {
        self.samples.len() + self.summaries.len()
    }
}

/// Cuts rows into chunks and sends them, with backpressure.
#[derive(Debug)]
pub(crate) struct ChunkWriter {
    sender: mpsc::Sender<Chunk>,
    chunk: Chunk,
    label_bytes: usize,
    has_sent: bool,
}

impl ChunkWriter {
    pub(super) fn new(sender: mpsc::Sender<Chunk>) -> Self {
        Self { sender, chunk: Chunk::default(), label_bytes: 0, has_sent: false }
    }

    pub(crate) async fn write_samples(&mut self, labels: &[u8], rows: impl Iterator<Item = Row>) -> Result<()> {
        self.write(labels, rows, |chunk| &mut chunk.samples).await
    }

    pub(super) async fn write_summaries(&mut self, labels: &[u8], rows: Vec<Summary>) -> Result<()> {
        self.write(labels, rows.into_iter(), |chunk| &mut chunk.summaries).await
    }

    async fn write<T>(
        &mut self,
        labels: &[u8],
        mut rows: impl Iterator<Item = T>,
        list: fn(&mut Chunk) -> &mut Vec<T>,
    ) -> Result<()> {
        loop {
            let before = self.chunk.rows();
            let by_bytes = CHUNK_LABEL_BYTES_MAX.saturating_sub(self.label_bytes) / labels.len().max(1);
            let room = (CHUNK_ROWS_MAX - before).min(by_bytes.max(1));
            list(&mut self.chunk).extend(rows.by_ref().take(room));

            let added = self.chunk.rows() - before;
            if added > 0 {
                self.chunk.runs.push((LabelSet::from_canonical_trusted(labels), added));
                self.label_bytes += added * labels.len();
            }

            if added < room {
                return Ok(());
            }
            self.flush().await?;
        }
    }

    pub(crate) async fn flush(&mut self) -> Result<()> {
        let chunk = self.take();
        if chunk.rows() == 0 { Ok(()) } else { self.send(chunk).await }
    }

    pub(crate) async fn send(&mut self, chunk: Chunk) -> Result<()> {
        self.has_sent = true;
        self.sender.send(chunk).await.map_err(|_| fail(QueryError::Canceled { phase: PHASE_EVALUATION }))
    }

    /// Discards the buffered rows. Returns whether none were sent, so that the scan can start again.
    pub(crate) fn rewind(&mut self) -> bool {
        self.take();
        !self.has_sent
    }

    fn take(&mut self) -> Chunk {
        self.label_bytes = 0;
        std::mem::take(&mut self.chunk)
    }
}
