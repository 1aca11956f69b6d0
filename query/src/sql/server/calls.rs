//! Runs each call of a statement as a task on the query threads, only as far ahead as the statement reads.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::FutureExt;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use super::Server;
use crate::error::QueryError;
use crate::sql::message::{ToChild, frame};
use crate::wire::WireFormat;

/// The number of replies that a call sends before the statement asks for more.
const REPLIES_AHEAD: usize = 2;
/// The memory of a call's tasks and channels.
const CALL_BYTES: usize = 16 << 10;
/// A call holds a few replies at once, which are larger before they are encoded.
const REPLY_COPIES: usize = 6;
const TEXTS_PER_REPLY: usize = 1024;

/// The open calls of a statement. Dropping them aborts their tasks.
pub(in crate::sql) struct Calls {
    server: Arc<Server>,
    frames: mpsc::Sender<Vec<u8>>,
    failures: mpsc::Sender<QueryError>,
    open: HashMap<u64, (Arc<Semaphore>, JoinSet<()>)>,
}

pub(super) struct Replies {
    call: u64,
    frames: mpsc::Sender<Vec<u8>>,
    allowed: Arc<Semaphore>,
    memory: MemoryReservation,
}

impl Calls {
    /// Also returns a channel for the first error of a call, which is the error of the statement.
    pub(in crate::sql) fn new(
        server: Arc<Server>,
        frames: mpsc::Sender<Vec<u8>>,
    ) -> (Self, mpsc::Receiver<QueryError>) {
        let (failures, failed) = mpsc::channel(1);
        (Self { server, frames, failures, open: HashMap::new() }, failed)
    }

    pub(in crate::sql) fn start(&mut self, number: u64, call: Bytes, memory: MemoryReservation) -> Result<()> {
        memory.try_grow(CALL_BYTES + call.len())?;
        let server = Arc::clone(&self.server);
        let failures = self.failures.clone();
        let allowed = Arc::new(Semaphore::new(REPLIES_AHEAD));
        let mut task = JoinSet::new();
        let replies = Replies {
            call: number,
            frames: self.frames.clone(),
            allowed: Arc::clone(&allowed),
            memory: server.reserve(),
        };

        let work = async move {
            let _memory = memory;
            let error = match AssertUnwindSafe(server.respond(&call, &replies).boxed()).catch_unwind().await {
                Ok(Ok(())) => return replies.write(frame(&ToChild::End(number))).await,
                Ok(Err(error)) => QueryError::from_datafusion(&error, server.context.query.limits.memory_bytes_max),
                Err(_) => QueryError::Internal("reading a table panicked".into()),
            };
            let _ = failures.try_send(error);
        };

        task.spawn_on(work, &self.server.context.threads);
        self.open.insert(number, (allowed, task));
        Ok(())
    }

    pub(in crate::sql) fn allow_reply(&self, number: u64) {
        if let Some((allowed, _)) = self.open.get(&number) {
            allowed.add_permits(1);
        }
    }

    pub(in crate::sql) fn close(&mut self, number: u64) {
        self.open.remove(&number);
    }
}

impl Replies {
    pub(super) async fn send(&self, reply: Vec<u8>) -> Result<()> {
        if REPLY_COPIES * reply.len() > self.memory.size() {
            self.memory.try_resize(REPLY_COPIES * reply.len())?;
        }
        self.allowed.acquire().await.expect("the semaphore stays open").forget();
        let frame = frame(&ToChild::Reply(self.call, reply.into()));
        self.write(frame).await;
        Ok(())
    }

    pub(super) async fn send_texts(&self, mut texts: impl Iterator<Item = &str>) -> Result<()> {
        loop {
            let part: Vec<String> = texts.by_ref().take(TEXTS_PER_REPLY).map(str::to_owned).collect();
            if part.is_empty() {
                return Ok(());
            }
            self.send(part.to_bytes()).await?;
        }
    }

    async fn write(&self, frame: Vec<u8>) {
        // If the process has ended, the task that reads its messages reports it.
        let _ = self.frames.send(frame).await;
    }
}
