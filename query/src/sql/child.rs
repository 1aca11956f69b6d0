//! The main program of a SQL process, which runs one statement at a time.
//!
//! Nothing here checks a deadline or a size: the node kills a process that exceeds a limit.

mod allocator;
mod system;

use std::io::{self, BufReader, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use tokio::runtime::Builder;

pub use self::allocator::MeteredAllocator;
use super::client::Client;
use super::encoder::Encoder;
use super::error;
use super::message::{Call, Failure, Job, ToChild, ToNode};
use super::session::Session;
use crate::error::QueryError;
use crate::wire::WireFormat;

/// Fits the recursion for the deepest statement that is accepted, also in a debug build. Only used pages take memory.
const STACK_BYTES: usize = 128 << 20;

/// Serves the node that started this process, until that node ends. The global allocator must be a
/// [`MeteredAllocator`].
pub fn run_child() -> io::Result<()> {
    system::confine();
    allocator::start(io::stdout().as_fd().try_clone_to_owned()?.into());
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let client = Arc::new(Client::new(socket.try_clone()?));
    let (jobs, received) = mpsc::channel();
    let receiver = Arc::clone(&client);
    std::thread::Builder::new().name("sql-node".into()).spawn(move || {
        // The socket closes however the node ends, and this thread notices it whatever the others compute.
        let _ = receive(BufReader::new(socket), &receiver, &jobs);
        std::process::exit(0)
    })?;

    let session = Arc::new(Session::new().map_err(io::Error::other)?);
    for job in received {
        allocator::reset();
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(job.threads).thread_name("sql").thread_stack_size(STACK_BYTES).enable_time();
        let runtime = runtime.build()?;
        let ended = runtime.block_on(runtime.spawn(run(Arc::clone(&session), Arc::clone(&client), job)));
        let ended = ended.unwrap_or_else(|panic| Err(QueryError::Internal(panic.to_string())));
        client.send(&ToNode::Ended(ended.err().map(Failure::from)));
        // This waits for operators that still compute, as they may after an error or a `LIMIT`.
        drop(runtime);
        client.send(&ToNode::Idle);
    }
    Ok(())
}

fn receive(mut socket: impl Read, client: &Client, jobs: &mpsc::Sender<Job>) -> io::Result<()> {
    loop {
        let mut length = [0; size_of::<u64>()];
        socket.read_exact(&mut length)?;
        let mut message = vec![0; u64::from_le_bytes(length) as usize];
        socket.read_exact(&mut message)?;
        match ToChild::from_bytes(&message).map_err(io::Error::other)? {
            ToChild::Start(job) => jobs.send(job).map_err(io::Error::other)?,
            ToChild::Reply(call, reply) => client.receive(call, Some(reply)),
            ToChild::End(call) => client.receive(call, None),
            ToChild::LowerPriority => system::lower_priority(),
        }
    }
}

async fn run(session: Arc<Session>, client: Arc<Client>, job: Job) -> Result<(), QueryError> {
    let prepared = session.prepare(&job, &client).await?;
    let schema = Arc::clone(&prepared.schema);
    let mut encoder = Encoder::new(job.format, &schema, Arc::clone(&client))?;

    let mut left = job.rows_max;
    let mut is_truncated = false;
    if left > 0 {
        let mut batches = prepared.execute();
        while !is_truncated && let Some(batch) = batches.try_next().await? {
            let kept = left.min(batch.num_rows());
            if kept > 0 {
                encoder.write(&batch.slice(0, kept))?;
            }
            (left, is_truncated) = (left - kept, kept < batch.num_rows());
        }
    }
    if left == job.rows_max {
        encoder.write(&RecordBatch::new_empty(schema))?;
    }

    let warnings = client.texts(Call::Finish(is_truncated)).await;
    encoder.finish(&warnings.map_err(|it| error::of_execution(&it))?)
}
