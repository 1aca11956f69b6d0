//! Measures the memory that the kernel cannot reclaim from this process and its children. Mapped files do not count.

use std::fs;

use crate::machine::field_bytes;

/// Returns the IDs of the child processes. The kernel lists them by the thread that has started them.
pub(super) fn children() -> Vec<String> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists: Vec<_> = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.iter().flat_map(|list| list.split_whitespace()).map(str::to_owned).collect()
}

/// Returns 0 if the system does not report it.
pub(crate) fn bytes(children: &[String]) -> usize {
    let of_process = |id: &str| in_status(&fs::read_to_string(format!("/proc/{id}/status")).ok()?);
    let sum: u64 = children.iter().map(String::as_str).chain(["self"]).filter_map(of_process).sum();
    usize::try_from(sum).unwrap_or(usize::MAX)
}

/// gVisor reports only the total, which includes mapped files.
fn in_status(status: &str) -> Option<u64> {
    field_bytes(status, "RssAnon:").or_else(|| field_bytes(status, "VmRSS:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_counts_only_if_the_anonymous_memory_is_unknown() {
        assert_eq!(in_status("VmRSS:\t 8 kB\nRssAnon:\t 3 kB\n"), Some(3 << 10));
        assert_eq!(in_status("VmRSS:\t 8 kB\n"), Some(8 << 10));
    }
}
