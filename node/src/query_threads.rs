//! Dedicated threads for queries.
//!
//! A query does not yield while its operators compute. On the threads that serve HTTP it would block all other
//! requests, and a disconnect of its client would go unnoticed. For the same reason, rules do not share their
//! threads with requests, and have enough of them that the kernel shares the CPU between a slow rule and the others.

use std::io;
use std::sync::Once;

use pharos_overload::ThreadRole;
use pharos_query::QueryRuntimes;
use pharos_replica::host::Host;
use tokio::runtime::{Builder, Handle};
use tracing::warn;

use crate::owned_runtime::OwnedRuntime;

/// The threads of rules beyond one per core. They exceed the rules that may run at once by default.
const SPARE_RULE_THREADS: usize = 32;

/// Owns the [`QueryRuntimes`] and the runtime of rule groups.
#[derive(Debug)]
pub(crate) struct QueryThreads {
    requests: OwnedRuntime,
    rules: OwnedRuntime,
    background: OwnedRuntime,
    rule_groups: OwnedRuntime,
}

impl QueryThreads {
    pub(crate) fn start(host: &dyn Host, cores: usize) -> io::Result<Self> {
        let start = |name: &str, threads: usize, on_start: fn()| {
            let mut builder = Builder::new_multi_thread();
            OwnedRuntime::start_on(host, builder.worker_threads(threads).thread_name(name).on_thread_start(on_start))
        };
        Ok(Self {
            requests: start("query", cores, || ())?,
            rules: start("query-rules", cores + SPARE_RULE_THREADS, || ())?,
            background: start("query-background", cores, lower_priority)?,
            rule_groups: start("rule-groups", cores, || ())?,
        })
    }

    /// Returns the runtime on which rule groups turn results into series. For a large result, that takes long enough to
    /// delay the heartbeats of Raft on a node that is short of CPU.
    pub(crate) fn rule_groups(&self) -> Handle {
        self.rule_groups.handle().clone()
    }

    pub(crate) fn runtimes(&self) -> QueryRuntimes {
        QueryRuntimes {
            requests: self.requests.handle().clone(),
            rules: self.rules.handle().clone(),
            background: self.background.handle().clone(),
        }
    }
}

/// Returns the role of any thread of the node, given the first 15 bytes of its name.
pub(crate) fn thread_role(name: &str) -> ThreadRole {
    const URGENT_PREFIXES: [&str; 5] = ["query-rules", "rule-groups", "tenant-", "scrape-", "emergency"];

    if URGENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        ThreadRole::Urgent
    } else if name.starts_with("query") {
        ThreadRole::Queries
    } else {
        ThreadRole::Shared
    }
}

fn lower_priority() {
    static WARNED: Once = Once::new();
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
    async fn the_threads_of_requests_and_of_rules_are_told_apart_by_their_names() {
        let role = || thread_role(std::fs::read_to_string("/proc/thread-self/comm").unwrap().trim_end());
        let threads = QueryThreads::start(&pharos_replica::host::RealHost, 2).unwrap();
        let on = async |runtime: Handle| runtime.spawn(async move { role() }).await.unwrap();
        assert_eq!(on(threads.runtimes().requests).await, ThreadRole::Queries);
        assert_eq!(on(threads.runtimes().background).await, ThreadRole::Queries);
        assert_eq!(on(threads.runtimes().rules).await, ThreadRole::Urgent);
        assert_eq!(on(threads.rule_groups()).await, ThreadRole::Urgent);
    }

    #[tokio::test]
    async fn only_background_threads_have_a_low_priority() {
        let priority = || {
            let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            // The scheduling policy is the 39th field after the thread's name.
            let policy = stat.rsplit(')').next().unwrap().split_whitespace().nth(38).unwrap();
            policy.parse::<i32>().unwrap()
        };
        let normal = priority();
        let threads = QueryThreads::start(&pharos_replica::host::RealHost, 2).unwrap();
        let on = async |runtime: Handle| runtime.spawn(async move { priority() }).await.unwrap();
        assert_eq!(on(threads.runtimes().background).await, libc::SCHED_IDLE);
        assert_eq!(on(threads.runtimes().rules).await, normal);
        assert_eq!(on(threads.runtimes().requests).await, normal);
    }
}
