//! A tokio runtime that an asynchronous task may drop.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// Dropping this stops the threads and drops their tasks, without waiting for blocking work.
#[derive(Debug)]
pub(crate) struct OwnedRuntime(Option<Runtime>);

impl OwnedRuntime {
    /// Starts threads that can run queries.
    pub(crate) fn start(builder: &mut Builder) -> io::Result<Self> {
        Ok(Self(Some(builder.enable_all().thread_stack_size(pharos_query::THREAD_STACK_BYTES).build()?)))
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes the runtime").handle()
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
