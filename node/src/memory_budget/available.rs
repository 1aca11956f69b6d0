//! Determines how much memory this process may use: the machine's memory, or less if a cgroup limits it.

use std::path::Path;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The amount of memory that is assumed if the system does not report it.
const UNKNOWN_BYTES: u64 = 4 << 30;

/// Returns the available memory in bytes.
pub(super) fn bytes() -> usize {
    let available = available_by(|path| std::fs::read_to_string(path).ok());
    usize::try_from(available.unwrap_or(UNKNOWN_BYTES)).unwrap_or(usize::MAX)
}

fn available_by(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let total = read(Path::new("/proc/meminfo")).and_then(|text| field_bytes(&text, "MemTotal:"));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::from_iter(total);
    for (root, group, files) in groups.lines().filter_map(limit_files_of) {
        // The limits of all ancestor groups also apply. In a container without its own cgroup namespace, the group's
        // path does not exist and the root is the container's group.
        for folder in Path::new(group.trim_start_matches('/')).ancestors() {
            limits.extend(files.iter().filter_map(|file| limit_in(&read(&root.join(folder).join(file))?)));
        }
    }
    limits.into_iter().min()
}

/// Returns the location of the memory limits for a line of `/proc/self/cgroup`: the hierarchy's directory, the group and
/// the file names.
fn limit_files_of(line: &str) -> Option<(Box<Path>, &str, [&'static str; 2])> {
    let (_, rest) = line.split_once(':')?;
    let (controllers, group) = rest.split_once(':')?;
    if controllers.is_empty() {
        // Above `memory.high`, the kernel all but stops a process that has nothing to reclaim.
        return Some((Path::new(CGROUP_ROOT).into(), group, ["memory.max", "memory.high"]));
    }
    // Only `memory.stat` shows a container the limits of the groups above it.
    let root = Path::new(CGROUP_ROOT).join("memory");
    let files = ["memory.limit_in_bytes", "memory.stat"];
    controllers.split(',').any(|name| name == "memory").then(|| (root.into(), group, files))
}

/// Returns the limit in one of those files. The value `max` means no limit and does not parse.
fn limit_in(text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ").unwrap_or(line).trim().parse().ok())
}

/// Returns a field of `/proc/meminfo` or of the status of a process, in bytes.
pub(super) fn field_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:       16384 kB\nMemFree: 7 kB\n")];
        let read = |path: &Path| {
            let file = files.iter().chain(&machine).find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| (*text).to_owned())
        };
        available_by(read)
    }

    #[test]
    fn without_a_limit_the_memory_of_the_machine_is_available() {
        assert_eq!(found(&[]), Some(16 << 20));
        let unlimited = [("/proc/self/cgroup", "0::/a\n"), ("/sys/fs/cgroup/a/memory.max", "max\n")];
        assert_eq!(found(&unlimited), Some(16 << 20));
    }

    #[test]
    fn the_tightest_control_group_counts() {
        let second_version = [
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/memory.max", "8000000\n"),
            ("/sys/fs/cgroup/a/memory.max", "4000000\n"),
        ];
        assert_eq!(found(&second_version), Some(4_000_000));
        let first_version = [
            ("/proc/self/cgroup", "9:cpu,cpuacct:/x\n7:memory:/docker/c\n1:name=systemd:/x\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "5000000\n"),
        ];
        assert_eq!(found(&first_version), Some(5_000_000), "a container sees its own group as the root");
    }

    #[test]
    fn the_throttling_limit_and_the_limit_of_an_invisible_parent_count() {
        let throttled = [
            ("/proc/self/cgroup", "0::/a\n"),
            ("/sys/fs/cgroup/a/memory.max", "8000000\n"),
            ("/sys/fs/cgroup/a/memory.high", "6000000\n"),
        ];
        assert_eq!(found(&throttled), Some(6_000_000));
        let inherited = [
            ("/proc/self/cgroup", "7:memory:/ecs/task/c\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "rss 5\nhierarchical_memory_limit 3000000\ntotal_rss 5\n"),
        ];
        assert_eq!(found(&inherited), Some(3_000_000));
    }
}
