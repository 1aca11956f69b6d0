//! Reads from the kernel how long threads have run, and how long they have waited for a CPU. That includes the time in
//! which a CPU quota has stopped them. On a kernel without these statistics, no thread ever seems to wait.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

/// A process lacks CPU if this many of its threads wait on average.
const WAITING_THREADS_MIN: f64 = 0.75;
/// Their waits must also be this part of the time that threads ran, because the short waits on many cores add up.
const WAITING_PART_MIN: f64 = 0.25;

/// The totals of one thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadTimes {
    pub running: Duration,
    pub waiting: Duration,
}

/// The totals of all threads of the process at one moment.
#[derive(Debug)]
pub struct CpuTimes {
    at: Instant,
    threads: HashMap<OsString, ThreadTimes>,
}

/// Returns the boot ID of the kernel, which all processes and containers that compete for its CPUs share.
pub fn machine_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned())
}

impl ThreadTimes {
    pub fn of_current_thread() -> Self {
        Self::read(Path::new("/proc/thread-self")).unwrap_or_default()
    }

    fn read(thread: &Path) -> Option<Self> {
        let text = fs::read_to_string(thread.join("schedstat")).ok()?;
        let mut times = text.split(' ').map(|nanoseconds| nanoseconds.parse().ok().map(Duration::from_nanos));
        Some(Self { running: times.next()??, waiting: times.next()?? })
    }
}

impl CpuTimes {
    pub fn of_process() -> Self {
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        let threads = threads.filter_map(|thread| Some((thread.file_name(), ThreadTimes::read(&thread.path())?)));
        Self { at: Instant::now(), threads: threads.collect() }
    }

    /// Returns whether the process has lacked CPU between an earlier reading and this one.
    pub fn lacks_cpu_since(&self, earlier: &Self) -> bool {
        let mut running = Duration::ZERO;
        let mut waiting = Duration::ZERO;
        for (thread, times) in &self.threads {
            let before = earlier.threads.get(thread).copied().unwrap_or_default();
            running += times.running.saturating_sub(before.running);
            waiting += times.waiting.saturating_sub(before.waiting);
        }
        waiting > (self.at - earlier.at).mul_f64(WAITING_THREADS_MIN).max(running.mul_f64(WAITING_PART_MIN))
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
        let threads = (0..count).map(|thread| (thread.to_string().into(), times)).collect();
        CpuTimes { at: earlier.at + Duration::from_secs(1), threads }.lacks_cpu_since(&earlier)
    }

    #[test]
    fn only_long_waits_are_a_lack_of_cpu() {
        assert!(lacks_cpu(1, 150, 850), "one thread under a quota");
        assert!(lacks_cpu(3, 666, 333), "three threads on two cores");
        assert!(!lacks_cpu(4, 5, 100), "an idle process on a crowded machine");
        assert!(!lacks_cpu(60, 950, 50), "a large machine in full use");
    }
}
