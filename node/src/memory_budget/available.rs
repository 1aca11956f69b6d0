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
    let total = read(Path::new("/proc/meminfo")).and_then(|text| machine_bytes(&text));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(limit_file_of).flat_map(|(root, group, file)| {
        // The limits of all ancestor groups also apply. In a container without its own cgroup namespace, the group's
        // path does not exist and the root is the container's group.
        let folders = Path::new(group).ancestors();
        folders.filter_map(|folder| read(&root.join(folder.strip_prefix("/").ok()?).join(file))).collect::<Vec<_>>()
    });
    // The value `max` means no limit and does not parse.
    limits.filter_map(|text| text.trim().parse().ok()).chain(total).min()
}

/// Returns the location of the memory limit for a line of `/proc/self/cgroup`: the hierarchy's directory, the group and
/// the file name.
fn limit_file_of(line: &str) -> Option<(Box<Path>, &str, &'static str)> {
    let (_, rest) = line.split_once(':')?;
    let (controllers, group) = rest.split_once(':')?;
    if controllers.is_empty() {
        return Some((Path::new(CGROUP_ROOT).into(), group, "memory.max"));
    }
    let root = Path::new(CGROUP_ROOT).join("memory");
    controllers.split(',').any(|name| name == "memory").then(|| (root.into(), group, "memory.limit_in_bytes"))
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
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
}
