//! How the kernel treats a SQL process. A sandbox may refuse any of these settings, and the limits hold without them.
#![expect(unsafe_code, reason = "system calls that the standard library lacks")]

use std::fs;

pub(super) fn confine() {
    // If the machine runs out of memory, the kernel should kill this process instead of the node.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    // SAFETY: the arguments are integers, a static string, and a struct that outlives the call.
    unsafe {
        libc::prctl(libc::PR_SET_NAME, c"pharos-sql".as_ptr());
        // With huge pages, the stack of each thread would take 2 MiB at once.
        libc::prctl(libc::PR_SET_THP_DISABLE, 1_usize, 0_usize, 0_usize, 0_usize);
        // A statement that overflows its stack must not fill the disk.
        libc::setrlimit(libc::RLIMIT_CORE, &libc::rlimit { rlim_cur: 0, rlim_max: 0 });
        // Terminals and service managers send these to all processes of a node, which decides when statements end.
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM] {
            libc::signal(signal, libc::SIG_IGN);
        }
    }
}

/// Gives all threads, and those that they start, the priority of a busy tenant's queries. This cannot be undone.
pub(super) fn lower_priority() {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    for thread in threads.filter_map(|entry| entry.file_name().to_str()?.parse::<libc::pid_t>().ok()) {
        // SAFETY: the parameters are plain integers, for which zero is valid. The call only reads them.
        unsafe { libc::sched_setscheduler(thread, libc::SCHED_IDLE, &std::mem::zeroed()) };
    }
}
