//! Measures the memory that the kernel cannot reclaim from this process and its children. Mapped files do not count.

use std::fs;

use super::available::field_bytes;

/// Returns the IDs of the child processes. The kernel lists them by the thread that has started them.
pub(super) fn children() -> Vec<String> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists: Vec<_> = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.iter().flat_map(|list| list.split_whitespace()).map(str::to_owned).collect()
}

/// Returns 0 if the system does not report it.
pub(crate) fn bytes(children: &[String]) -> usize {
    let of_process = |id: &str| field_bytes(&fs::read_to_string(format!("/proc/{id}/status")).ok()?, "RssAnon:");
    let sum: u64 = children.iter().map(String::as_str).chain(["self"]).filter_map(of_process).sum();
    usize::try_from(sum).unwrap_or(usize::MAX)
}
