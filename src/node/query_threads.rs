//! Dedicated threads for queries.
//!
//! A query does not yield while its operators compute. On the threads that serve HTTP it would block all other
//! requests, and a disconnect of its client would go unnoticed.

use std::cell::Cell;
use std::io;
use std::sync::Once;

use tokio::runtime::{Builder, Handle};
use tracing::warn;

use crate::node::owned_runtime::OwnedRuntime;

/// The lowest priority that still gets a share of a saturated CPU.
const BACKGROUND_NICE: i32 = 19;

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Two runtimes with one thread per core each. The kernel interrupts the second for all other work.
#[derive(Debug)]
pub struct QueryThreads {
    normal: OwnedRuntime,
    background: OwnedRuntime,
}

impl QueryThreads {
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            normal: OwnedRuntime::start(Builder::new_multi_thread().thread_name("query"))?,
            background: OwnedRuntime::start(
                Builder::new_multi_thread().thread_name("query-background").on_thread_start(lower_priority),
            )?,
        })
    }

    pub fn runtime(&self) -> &Handle {
        self.normal.handle()
    }

    pub fn background(&self) -> &Handle {
        self.background.handle()
    }
}

/// Returns whether the caller runs on a background thread. Work that it sends to other nodes should then do so too.
pub fn is_background() -> bool {
    IS_BACKGROUND.get()
}

fn lower_priority() {
    static WARNED: Once = Once::new();
    IS_BACKGROUND.set(true);
    // On Linux, this affects only the calling thread.
    if let Err(error) = rustix::process::setpriority_process(None, BACKGROUND_NICE) {
        WARNED
            .call_once(|| warn!(%error, "setpriority failed, so the queries of busy tenants keep their CPU priority"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_background_threads_have_a_low_priority() {
        let priority = || (is_background(), rustix::process::getpriority_process(None).unwrap());
        let (before, threads) = (priority(), QueryThreads::start().unwrap());
        assert_eq!(threads.background().spawn(async move { priority() }).await.unwrap(), (true, 19));
        assert_eq!(threads.runtime().spawn(async move { priority() }).await.unwrap(), before);
    }
}
