//! A node's control of one SQL process: it starts it, charges its memory, passes its output on, and kills it.
//!
//! Invariant: a process lives only as long as its [`Process`], and its memory is charged until it has ended.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use pharos_memory::Account;
use prometheus::IntGauge;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::host::SqlContext;
use super::message::{CHILD_ARGUMENT, Job, PIECE_BYTES, ToChild, ToNode, frame};
use super::output::{OutputSender, Piece};
use super::server::{Calls, Server};
use crate::error::{QueryError, fail};
use crate::wire::WireFormat;

/// The fixed charge of a process, which covers the program's data and the heap of a small statement. A debug
/// build has more data to relocate.
pub(super) const PROCESS_BYTES: usize = if cfg!(debug_assertions) { 24 << 20 } else { 16 << 20 };
/// Unlike its path, this names the node's own binary even after an upgrade has replaced the file.
const PROGRAM: &str = "/proc/self/exe";
/// One arena lets threads reuse each other's memory, and a short decay keeps the resident size close to the heap's.
const JEMALLOC_OPTIONS: &str = "narenas:1,background_thread:false,dirty_decay_ms:200";
/// How often the resident size is measured. It includes stacks and fragmentation, which the allocator does not count.
const MEASURE_EVERY: Duration = Duration::from_millis(50);
/// A process whose threads still run this long after the end of its statement is killed.
const STOP_WITHIN: Duration = Duration::from_millis(100);
/// Frames that wait to be written. Their calls have charged them.
const QUEUED_FRAMES_MAX: usize = 4;
/// A large message is decoded and encoded again before it reaches the client.
const MESSAGE_COPIES: usize = 4;

#[derive(Debug)]
pub(crate) struct Process {
    /// `None` only while the process is dropped.
    child: Option<(Child, Account)>,
    pub(super) id: u32,
    messages: BufReader<OwnedReadHalf>,
    frames: mpsc::Sender<Vec<u8>>,
    grants: UnixStream,
    /// The memory beyond [`PROCESS_BYTES`], which is charged to the statement.
    growth: Option<MemoryReservation>,
    pub(super) is_background: bool,
    is_idle: bool,
    running: IntGauge,
}

impl Process {
    /// Starts a process whose fixed charge `memory` holds.
    pub(super) fn start(memory: Account, running: IntGauge) -> io::Result<Self> {
        let (messages, their_messages) = socket_pair()?;
        let (grants, their_grants) = socket_pair()?;
        let mut command = Command::new(PROGRAM);
        command.arg0("pharos").arg(CHILD_ARGUMENT).stdin(their_messages).stdout(their_grants);
        // The node's environment may hold credentials.
        command.env_clear().env("_RJEM_MALLOC_CONF", JEMALLOC_OPTIONS);
        command.envs(std::env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH" || name == "RUST_BACKTRACE"));
        let child = command.spawn()?;

        let (messages, writer) = messages.into_split();
        let (frames, queued) = mpsc::channel(QUEUED_FRAMES_MAX);
        tokio::spawn(write_frames(queued, writer));
        running.inc();

        Ok(Self {
            id: child.id().expect("the process has not been awaited"),
            child: Some((child, memory)),
            messages: BufReader::new(messages),
            frames,
            grants,
            growth: None,
            is_background: false,
            is_idle: true,
            running,
        })
    }

    /// Runs a statement, at a low priority once `demoted` is ready. To stop it, drop the future and the process.
    pub(crate) async fn run(
        &mut self,
        job: Job,
        context: Arc<SqlContext>,
        out: &OutputSender,
        demoted: impl Future<Output = ()>,
    ) -> Result<(), QueryError> {
        let limit_bytes = context.query.limits.memory_bytes_max;
        let server = Arc::new(Server::new(context, &job));
        let (calls, mut failures) = Calls::new(Arc::clone(&server), self.frames.clone());

        self.is_idle = false;
        let Self { id, messages, frames, grants, growth, is_background, .. } = self;
        let growth = &*growth.insert(server.reserve());
        let frames = &*frames;

        let demote = async {
            demoted.await;
            *is_background = true;
            let _ = frames.send(frame(&ToChild::LowerPriority)).await;
            std::future::pending::<Infallible>().await
        };
        let work = async {
            let _ = frames.send(frame(&ToChild::Start(job))).await;
            exchange(messages, calls, &server, out).await
        };

        let ended = tokio::select! {
            biased;
            never = demote => match never {},
            Some(error) = failures.recv() => return Err(error),
            Err(error) = grant_memory(grants, growth) => Err(error),
            Err(error) = measure_memory(*id, growth) => Err(error),
            ended = work => ended,
        };

        match ended {
            Ok(ended) => {
                self.is_idle = matches!(timeout(STOP_WITHIN, self.until_idle(&server)).await, Ok(Ok(())));
                ended
            }
            Err(DataFusionError::IoError(error)) => Err(self.loss(&error).await),
            Err(error) => Err(QueryError::from_datafusion(&error, limit_bytes)),
        }
    }

    /// Returns whether the process can run another statement, in which case it is no longer charged to the last one.
    pub(super) fn recycle(&mut self) -> bool {
        let is_alive = self.child.as_mut().is_some_and(|(child, _)| matches!(child.try_wait(), Ok(None)));
        let is_reusable = self.is_idle && is_alive && resident_bytes(self.id).is_some_and(|it| it <= PROCESS_BYTES);
        self.growth.take_if(|_| is_reusable);
        is_reusable
    }

    async fn until_idle(&mut self, server: &Server) -> Result<()> {
        while !matches!(read_message(&mut self.messages, &server.reserve()).await?, ToNode::Idle) {}
        Ok(())
    }

    /// Explains why the process no longer responds.
    async fn loss(&mut self, error: &io::Error) -> QueryError {
        let (child, _) = self.child.as_mut().expect("the process has not been dropped");
        let reason = match timeout(STOP_WITHIN, child.wait()).await {
            Ok(Ok(status)) => status.to_string(),
            _ => error.to_string(),
        };
        tracing::warn!(%reason, "a SQL process has ended unexpectedly");
        QueryError::Execution(format!("the statement's process has crashed or was killed for lack of memory: {reason}"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let (mut child, memory) = self.child.take().expect("a process is dropped once");
        let growth = self.growth.take();
        let running = self.running.clone();
        let _ = child.start_kill();
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                let _ = child.wait().await;
                drop((memory, growth));
                running.dec();
            });
        }
    }
}

/// Returns the node's end and the child's end.
fn socket_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (own, theirs) = std::os::unix::net::UnixStream::pair()?;
    own.set_nonblocking(true)?;
    Ok((UnixStream::from_std(own)?, theirs.into()))
}

/// This is a task of its own, so that a canceled call cannot leave half a frame in the socket.
async fn write_frames(mut frames: mpsc::Receiver<Vec<u8>>, mut socket: OwnedWriteHalf) {
    while let Some(frame) = frames.recv().await
        && socket.write_all(&frame).await.is_ok()
    {}
}

/// Handles messages until the statement ends. The inner result is the statement's own.
async fn exchange(
    messages: &mut BufReader<OwnedReadHalf>,
    mut calls: Calls,
    server: &Server,
    out: &OutputSender,
) -> Result<Result<(), QueryError>> {
    loop {
        let memory = server.reserve();
        match read_message(messages, &memory).await? {
            ToNode::Call(number, call) => calls.start(number, call, memory)?,
            ToNode::More(number) => calls.allow_reply(number),
            ToNode::Close(number) => calls.close(number),
            ToNode::Output(bytes) => {
                out.send(Piece { bytes, warnings: server.warnings(), _memory: memory }).await.map_err(fail)?;
            }
            ToNode::Ended(failure) => return Ok(failure.map_or(Ok(()), |failure| Err(failure.into()))),
            ToNode::Idle => return Err(fail(QueryError::Internal("the SQL process has no statement".into()))),
        }
    }
}

async fn read_message(messages: &mut BufReader<OwnedReadHalf>, memory: &MemoryReservation) -> Result<ToNode> {
    let length = messages.read_u64_le().await? as usize;
    // Messages of the usual size are part of the fixed charge, so that an export does not fail when the budget is full.
    if length > 2 * PIECE_BYTES {
        memory.try_grow(length.saturating_mul(MESSAGE_COPIES))?;
    }
    let mut message = vec![0; length];
    messages.read_exact(&mut message).await?;
    ToNode::from_bytes(&message).map_err(|error| fail(QueryError::Internal(error.to_string())))
}

async fn grant_memory(grants: &mut UnixStream, growth: &MemoryReservation) -> Result<Infallible> {
    loop {
        grow_to(growth, grants.read_u64_le().await? as usize)?;
        grants.write_u8(1).await?;
    }
}

async fn measure_memory(id: u32, growth: &MemoryReservation) -> Result<Infallible> {
    loop {
        sleep(MEASURE_EVERY).await;
        grow_to(growth, resident_bytes(id).unwrap_or(0).saturating_sub(PROCESS_BYTES))?;
    }
}

/// The charge never shrinks, because freed memory may stay in the process.
fn grow_to(growth: &MemoryReservation, bytes: usize) -> Result<()> {
    if bytes > growth.size() { growth.try_resize(bytes) } else { Ok(()) }
}

/// Returns the memory of a process without the pages of the binary, which it shares with the node.
fn resident_bytes(id: u32) -> Option<usize> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.split_whitespace().next()?;
    kib.parse::<usize>().ok().map(|kib| kib << 10)
}
