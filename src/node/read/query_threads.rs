//! Dedicated threads for queries.
//!
//! A query does not yield while its operators compute. On the threads that serve HTTP it would block all other
//! requests, and a disconnect of its client would go unnoticed.

use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A runtime with one thread per core. Dropping it stops the threads and drops their tasks.
#[derive(Debug)]
pub struct QueryThreads {
    runtime: Handle,
    /// Dropping this sender stops the threads.
    _running: oneshot::Sender<()>,
}

impl QueryThreads {
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .enable_all()
            .thread_name("query")
            .thread_stack_size(pharos_query::THREAD_STACK_BYTES)
            .build()?;
        let (running, ended) = oneshot::channel();
        let handle = runtime.handle().clone();
        thread::Builder::new().name("query-threads".into()).spawn(move || {
            // The error means that the sender was dropped, which is the signal to stop.
            let _ = runtime.block_on(ended);
            // Do not wait for the blocking work of running queries, because it only reads.
            runtime.shutdown_background();
        })?;
        Ok(Self { runtime: handle, _running: running })
    }

    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }
}
