//! The consumer's end of a running statement.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::error::QueryError;
use crate::exec::context::PHASE_EVALUATION;

/// The encoded result of a statement. Dropping it cancels the statement.
#[derive(Debug)]
pub struct Output {
    pieces: mpsc::Receiver<Piece>,
    task: JoinSet<Result<(), QueryError>>,
    /// The piece that was returned last. It stays charged while the consumer sends it.
    current: Option<Piece>,
}

#[derive(Debug)]
pub(super) struct Piece {
    pub bytes: Bytes,
    /// The warnings of the statement so far.
    pub warnings: Vec<String>,
    pub _memory: MemoryReservation,
}

#[derive(Debug)]
pub(crate) struct OutputSender {
    pieces: mpsc::Sender<Piece>,
    has_sent: AtomicBool,
}

impl Output {
    /// Runs a statement on a task of its own.
    pub(crate) fn start<W>(statement: impl FnOnce(OutputSender) -> W) -> Self
    where
        W: Future<Output = Result<(), QueryError>> + Send + 'static,
    {
        let (sender, pieces) = mpsc::channel(1);
        let mut task = JoinSet::new();
        task.spawn(statement(OutputSender { pieces: sender, has_sent: AtomicBool::new(false) }));
        Self { pieces, task, current: None }
    }

    /// Returns the next bytes, which may be none, or `None` if the output is complete. Do not call it again after an
    /// error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, QueryError> {
        Ok(self.next_piece().await?.map(|piece| self.current.insert(piece).bytes.clone()))
    }

    /// Returns the warnings that are known so far.
    pub fn warnings(&self) -> &[String] {
        self.current.as_ref().map(|piece| piece.warnings.as_slice()).unwrap_or_default()
    }

    async fn next_piece(&mut self) -> Result<Option<Piece>, QueryError> {
        if !self.task.is_empty() {
            let ended = tokio::select! {
                biased;
                ended = self.task.join_next() => ended.expect("the set is not empty"),
                Some(piece) = self.pieces.recv() => return Ok(Some(piece)),
            };
            ended.map_err(|error| QueryError::Internal(error.to_string()))??;
        }
        Ok(self.pieces.try_recv().ok())
    }
}

impl OutputSender {
    pub(crate) fn has_sent(&self) -> bool {
        self.has_sent.load(Ordering::Acquire)
    }

    pub(super) async fn send(&self, piece: Piece) -> Result<(), QueryError> {
        self.has_sent.store(true, Ordering::Release);
        self.pieces.send(piece).await.map_err(|_| QueryError::Canceled { phase: PHASE_EVALUATION })
    }
}
