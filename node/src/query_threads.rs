//! Dedicated threads for queries.
//!
//! A query does not yield while its operators compute. On the threads that serve HTTP it would block all other
//! requests, and a disconnect of its client would go unnoticed.

use std::cell::Cell;
use std::io;
use std::sync::Once;

use tokio::runtime::{Builder, Handle};
use tracing::warn;

use crate::owned_runtime::OwnedRuntime;

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Two runtimes with one thread per core each. The kernel interrupts the second for all other work.
#[derive(Debug)]
pub(crate) struct QueryThreads {
    normal: OwnedRuntime,
    background: OwnedRuntime,
}

impl QueryThreads {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self {
            normal: OwnedRuntime::start(Builder::new_multi_thread().thread_name("query"))?,
            background: OwnedRuntime::start(
                Builder::new_multi_thread().thread_name("query-background").on_thread_start(lower_priority),
            )?,
        })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        self.normal.handle()
    }

    pub(crate) fn background(&self) -> &Handle {
        self.background.handle()
    }
}

/// Returns whether the caller runs on a background thread. Work that it sends to other nodes should then do so too.
pub(crate) fn is_background() -> bool {
    IS_BACKGROUND.get()
}

fn lower_priority() {
    static WARNED: Once = Once::new();
    IS_BACKGROUND.set(true);
    if let Err(error) = schedule_when_idle() {
        WARNED.call_once(
            || warn!(%error, "cannot set SCHED_IDLE, so the queries of busy tenants keep their CPU priority"),
        );
    }
}

/// Lets any other thread interrupt the calling one at once. With only a high nice value, it would first finish its time
/// slice, which delays every hop of another tenant's query. It still gets a small share of a saturated CPU.
#[expect(unsafe_code, reason = "rustix has no binding for this system call")]
fn schedule_when_idle() -> io::Result<()> {
    // SAFETY: the parameters are plain integers, for which zero is valid. The call only reads them.
    let status = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_background_threads_have_a_low_priority() {
        let priority = || {
            let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            // The scheduling policy is the 39th field after the thread's name.
            let policy = stat.rsplit(')').next().unwrap().split_whitespace().nth(38).unwrap();
            (is_background(), policy.parse::<i32>().unwrap())
        };
        let (before, threads) = (priority(), QueryThreads::start().unwrap());
        assert_eq!(threads.background().spawn(async move { priority() }).await.unwrap(), (true, libc::SCHED_IDLE));
        assert_eq!(threads.runtime().spawn(async move { priority() }).await.unwrap(), before);
    }
}
