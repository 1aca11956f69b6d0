//! A tokio runtime that an asynchronous task may drop.

use std::io;

use pharos_replica::host::Host;
use tokio::runtime::{Builder, Handle, Runtime};

/// Dropping this stops the threads and drops their tasks, without waiting for blocking work.
#[derive(Debug)]
pub(crate) struct OwnedRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl OwnedRuntime {
    /// Starts threads that can run queries.
    pub(crate) fn start(builder: &mut Builder) -> io::Result<Self> {
        let runtime = builder.enable_all().thread_stack_size(pharos_query::THREAD_STACK_BYTES).build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Like [`Self::start`], but uses the current runtime if the node has no process of its own.
    pub(crate) fn start_on(host: &dyn Host, builder: &mut Builder) -> io::Result<Self> {
        if host.has_own_process() {
            Self::start(builder)
        } else {
            Ok(Self { handle: Handle::current(), runtime: None })
        }
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
