//! Determines how much memory and how many cores this process may use: those of the machine, or less if a cgroup limits it.

use std::path::{Path, PathBuf};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The amount of memory that is assumed if the system does not report it.
const UNKNOWN_BYTES: u64 = 4 << 30;
/// Each core costs threads and their buffers. A small container without a CPU limit sees all cores of a large machine.
const BYTES_PER_CORE_MIN: usize = 128 << 20;
/// A node uses this many cores however little memory it has.
const CORES_WITH_ANY_MEMORY: usize = 2;

/// Returns the available memory in bytes.
pub(crate) fn memory_bytes() -> usize {
    usize::try_from(available_by(read_file).unwrap_or(UNKNOWN_BYTES)).unwrap_or(usize::MAX)
}

/// Returns the number of cores for which a node starts threads. `memory_limit_bytes` is that of `--memory.limit`.
pub(crate) fn cores(memory_limit_bytes: Option<usize>) -> usize {
    let whole = std::thread::available_parallelism().map_or(1, usize::from);
    usable_cores(whole, cpu_quota_by(read_file), memory_limit_bytes.unwrap_or_else(memory_bytes))
}

/// `whole` has the quota rounded down, which would leave the rest of a quota such as 1.9 unused.
fn usable_cores(whole: usize, quota: Option<f64>, memory_bytes: usize) -> usize {
    let has_rest = quota.is_some_and(|quota| quota.ceil() as usize == whole + 1);
    (whole + usize::from(has_rest)).min((memory_bytes / BYTES_PER_CORE_MIN).max(CORES_WITH_ANY_MEMORY))
}

fn read_file(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn available_by(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    // Above `memory.high`, the kernel all but stops a process that has nothing to reclaim. In version 1, only
    // `memory.stat` shows a container the limits of the groups above it.
    let files_of = |group: &Cgroup| match group.version {
        Version::One => ["memory.limit_in_bytes", "memory.stat"],
        Version::Two => ["memory.max", "memory.high"],
    };

    let total = read(Path::new("/proc/meminfo")).and_then(|text| field_bytes(&text, "MemTotal:"));
    let groups = cgroups("memory", &read);
    let files = groups.iter().flat_map(|group| files_of(group).map(|file| group.folder.join(file)));
    files.filter_map(|file| limit_in(&read(&file)?)).chain(total).min()
}

/// Returns the tightest CPU quota, in cores.
fn cpu_quota_by(read: impl Fn(&Path) -> Option<String>) -> Option<f64> {
    // The values `max` and -1 mean no quota, and do not parse.
    let microseconds = |text: &str| text.trim().parse::<u32>().ok().map(f64::from);
    let quota_of = |group: &Cgroup| {
        let read = |file: &str| read(&group.folder.join(file));
        let text = match group.version {
            Version::One => format!("{} {}", read("cpu.cfs_quota_us")?, read("cpu.cfs_period_us")?),
            Version::Two => read("cpu.max")?,
        };
        let (quota, period) = text.split_once(' ')?;
        Some(microseconds(quota)? / microseconds(period)?)
    };
    cgroups("cpu", &read).iter().filter_map(quota_of).min_by(f64::total_cmp)
}

struct Cgroup {
    folder: PathBuf,
    version: Version,
}

#[derive(Clone, Copy)]
enum Version {
    One,
    Two,
}

/// Returns the groups whose limits of a controller apply to this process, which are its own and their ancestors. In a
/// container without its own cgroup namespace, the group's path does not exist and the root is the container's group.
fn cgroups(controller: &str, read: impl Fn(&Path) -> Option<String>) -> Vec<Cgroup> {
    let mut groups = Vec::new();
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (root, version) = if controllers.is_empty() {
            (PathBuf::from(CGROUP_ROOT), Version::Two)
        } else if controllers.split(',').any(|name| name == controller) {
            (Path::new(CGROUP_ROOT).join(controller), Version::One)
        } else {
            continue;
        };
        let folders = Path::new(path.trim_start_matches('/')).ancestors();
        groups.extend(folders.map(|folder| Cgroup { folder: root.join(folder), version }));
    }
    groups
}

/// Returns the memory limit in a file of a cgroup. The value `max` means no limit and does not parse.
fn limit_in(text: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ").unwrap_or(line).trim().parse().ok())
}

/// Returns a field of `/proc/meminfo` or of the status of a process, in bytes.
pub(crate) fn field_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(files: &[(&str, &str)]) -> impl Fn(&Path) -> Option<String> {
        const MACHINE: [(&str, &str); 1] = [("/proc/meminfo", "MemTotal:       16384 kB\nMemFree: 7 kB\n")];
        move |path| {
            let file = files.iter().copied().chain(MACHINE).find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| text.to_owned())
        }
    }

    fn found(files: &[(&str, &str)]) -> Option<u64> {
        available_by(reading(files))
    }

    #[test]
    fn the_tightest_cpu_quota_counts() {
        let second_version = [
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/cpu.max", "max 100000\n"),
            ("/sys/fs/cgroup/a/cpu.max", "190000 100000\n"),
            ("/sys/fs/cgroup/cpu.max", "400000 100000\n"),
        ];
        assert_eq!(cpu_quota_by(reading(&second_version)), Some(1.9));
        let first_version = |quota| {
            cpu_quota_by(reading(&[
                ("/proc/self/cgroup", "9:cpu,cpuacct:/x\n"),
                ("/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", quota),
                ("/sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "100000\n"),
            ]))
        };
        assert_eq!([first_version("50000\n"), first_version("-1\n")], [Some(0.5), None]);
    }

    #[test]
    fn a_quota_is_rounded_up_and_little_memory_means_few_cores() {
        const GIB: usize = 1 << 30;
        assert_eq!([0.5, 1.0, 1.9].map(|quota| usable_cores(1, Some(quota), GIB)), [1, 1, 2]);
        assert_eq!(usable_cores(2, Some(7.5), GIB), 2, "the process is bound to two cores");
        assert_eq!([GIB / 16, GIB / 2, 64 * GIB].map(|bytes| usable_cores(192, None, bytes)), [2, 4, 192]);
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
