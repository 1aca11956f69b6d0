//! Reads from the kernel how long threads have run, and how long they have waited for a CPU. That includes the time in
//! which a CPU quota has stopped them. On a kernel without these statistics, no thread ever seems to wait.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use crate::RunningTimes;

/// A process lacks CPU if this many of its threads wait on average.
const WAITING_THREADS_MIN: f64 = 0.75;
/// Their waits must also be this part of the time that threads ran, because the short waits on many cores add up.
const WAITING_PART_MIN: f64 = 0.25;
/// The unit of the times in `/proc/PID/stat`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The work that a thread does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadRole {
    /// Scrapes, rules and notifications.
    Urgent,
    Queries,
    /// Anything, including pushes and small queries.
    Shared,
}

/// The totals of one thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadTimes {
    pub running: Duration,
    pub waiting: Duration,
}

/// The totals of all threads of the process at one moment. Each child process runs SQL, and counts as a thread of queries.
#[derive(Debug)]
pub struct CpuTimes {
    at: Instant,
    threads: HashMap<OsString, (ThreadRole, ThreadTimes)>,
}

/// Returns the boot ID of the kernel, which all processes and containers that compete for its CPUs share.
pub fn machine_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned())
}

impl ThreadTimes {
    pub fn of_current_thread() -> Self {
        Self::read(Path::new("/proc/thread-self")).unwrap_or_default()
    }

    /// Returns whether the kernel reports these times, which gVisor does not.
    pub fn are_reported() -> bool {
        Self::read(Path::new("/proc/thread-self")).is_some()
    }

    fn read(thread: &Path) -> Option<Self> {
        let text = fs::read_to_string(thread.join("schedstat")).ok()?;
        let mut times = text.split(' ').map(|nanoseconds| nanoseconds.parse().ok().map(Duration::from_nanos));
        Some(Self { running: times.next()??, waiting: times.next()?? })
    }

    /// Unlike `schedstat`, `stat` includes the threads that have ended. It has no waits.
    fn read_process(id: &str) -> Option<Self> {
        let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // The user and the system time are the 12th and the 13th field after the name.
        let mut ticks = text.rsplit(')').next()?.split_whitespace().skip(11).map(|field| field.parse::<u64>().ok());
        let ticks = ticks.next()?? + ticks.next()??;
        Some(Self { running: CLOCK_TICK.mul_f64(ticks as f64), waiting: Duration::ZERO })
    }
}

impl CpuTimes {
    /// `role_of` gets the name of a thread, which the kernel cuts to 15 bytes.
    pub fn of_process(role_of: fn(&str) -> ThreadRole) -> Self {
        let mut threads = HashMap::new();
        for thread in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
            let path = thread.path();
            let Some(times) = ThreadTimes::read(&path) else { continue };
            let read = |file: &str| fs::read_to_string(path.join(file)).unwrap_or_default();
            threads.insert(thread.file_name(), (role_of(read("comm").trim_end()), times));

            for child in read("children").split_whitespace() {
                if let Some(times) = ThreadTimes::read_process(child) {
                    threads.insert(OsString::from(child), (ThreadRole::Queries, times));
                }
            }
        }
        Self { at: Instant::now(), threads }
    }

    /// Returns whether the process has lacked CPU between an earlier reading and this one.
    pub fn lacks_cpu_since(&self, earlier: &Self) -> bool {
        let mut running = Duration::ZERO;
        let mut waiting = Duration::ZERO;
        for (_, times) in self.since(earlier) {
            running += times.running;
            waiting += times.waiting;
        }
        waiting > (self.at - earlier.at).mul_f64(WAITING_THREADS_MIN).max(running.mul_f64(WAITING_PART_MIN))
    }

    pub fn running_since(&self, earlier: &Self) -> RunningTimes {
        let mut running = RunningTimes::default();
        for (role, times) in self.since(earlier) {
            match role {
                ThreadRole::Urgent => running.urgent += times.running,
                ThreadRole::Queries => running.queries += times.running,
                ThreadRole::Shared => running.shared += times.running,
            }
        }
        running
    }

    fn since(&self, earlier: &Self) -> impl Iterator<Item = (ThreadRole, ThreadTimes)> {
        self.threads.iter().map(move |(thread, (role, times))| {
            let before = earlier.threads.get(thread).map(|(_, before)| *before).unwrap_or_default();
            let running = times.running.saturating_sub(before.running);
            (*role, ThreadTimes { running, waiting: times.waiting.saturating_sub(before.waiting) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a second in which each of `count` threads ran and waited for these times.
    fn lacks_cpu(count: usize, running_ms: u64, waiting_ms: u64) -> bool {
        let earlier = CpuTimes { at: Instant::now(), threads: HashMap::new() };
        let times =
            ThreadTimes { running: Duration::from_millis(running_ms), waiting: Duration::from_millis(waiting_ms) };
        let threads = (0..count).map(|thread| (thread.to_string().into(), (ThreadRole::Shared, times))).collect();
        CpuTimes { at: earlier.at + Duration::from_secs(1), threads }.lacks_cpu_since(&earlier)
    }

    #[test]
    fn only_the_time_since_the_earlier_reading_counts_for_each_role() {
        let reading = |threads: &[(&str, ThreadRole, u64)]| {
            let times = |seconds| ThreadTimes { running: Duration::from_secs(seconds), waiting: Duration::ZERO };
            let threads = threads.iter().map(|&(id, role, seconds)| (OsString::from(id), (role, times(seconds))));
            CpuTimes { at: Instant::now(), threads: threads.collect() }
        };
        let earlier = reading(&[("1", ThreadRole::Urgent, 10), ("2", ThreadRole::Shared, 10)]);
        let later = reading(&[("1", ThreadRole::Urgent, 13), ("3", ThreadRole::Queries, 2)]);

        let RunningTimes { urgent, queries, shared } = later.running_since(&earlier);
        assert_eq!([urgent, queries, shared].map(|time| time.as_secs()), [3, 2, 0]);
    }

    #[test]
    fn only_long_waits_are_a_lack_of_cpu() {
        assert!(lacks_cpu(1, 150, 850), "one thread under a quota");
        assert!(lacks_cpu(3, 666, 333), "three threads on two cores");
        assert!(!lacks_cpu(4, 5, 100), "an idle process on a crowded machine");
        assert!(!lacks_cpu(60, 950, 50), "a large machine in full use");
    }
}
