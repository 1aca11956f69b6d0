//! Detects before a run which faults this machine can inject. The others are skipped, each with a reason.

use std::collections::BTreeMap;
use std::path::Path;

use super::bucket::StoreKind;
use super::disk::DiskKind;
use super::net::NetKind;
use super::node::CLOCK_LIBRARIES;
use super::{command, isolation, throttle};

/// A prerequisite of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Disks are images.
    Image,
    /// Images can lose power.
    PowerCut,
    Throttle,
    Freeze,
    /// Nodes are in network namespaces, with a firewall.
    Firewall,
    ShiftClock,
    TwoNodes,
    ThreeNodes,
    /// Nodes can join a running cluster.
    Join,
    /// An older release is available for the nodes to start with.
    Released,
    /// The object store is a directory.
    StoreDirectory,
    /// The object store is an S3 bucket.
    Bucket,
    /// Nodes have a `--memory.limit`.
    MemoryLimit,
}

impl Need {
    /// Returns whether this depends on a tool or a privilege. The other needs depend on the nodes that the run was
    /// given.
    fn is_of_the_machine(self) -> bool {
        match self {
            Self::Image | Self::PowerCut | Self::Throttle | Self::Freeze | Self::Firewall | Self::ShiftClock => true,
            Self::TwoNodes | Self::ThreeNodes | Self::Join | Self::Released => false,
            Self::StoreDirectory | Self::Bucket | Self::MemoryLimit => false,
        }
    }
}

/// The settings of a run that determine which faults are possible.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    pub nodes: usize,
    pub net: NetKind,
    pub disk: DiskKind,
    /// The output of `pharos server --help`.
    pub help: &'a str,
    /// Whether nodes begin with an older release.
    pub released: bool,
    pub store: StoreKind,
    pub has_memory_limit: bool,
}

impl Setting<'_> {
    /// A single node that needs no privileges.
    pub const PLAIN: Self = Self {
        nodes: 1,
        net: NetKind::Loopback,
        disk: DiskKind::Folder,
        help: "",
        released: false,
        store: StoreKind::Directory,
        has_memory_limit: false,
    };
}

/// The prerequisites that are missing, each with the reason.
#[derive(Clone, Debug, Default)]
pub struct Abilities {
    missing: BTreeMap<Need, String>,
}

impl Abilities {
    pub fn find(setting: Setting<'_>) -> Self {
        let mut found = Self::default();
        if setting.disk != DiskKind::Image {
            found.lacks(Need::Image, "disks are folders (--disk=image needs root)");
        }
        found.lacks_program(Need::PowerCut, "xfs_io", "xfsprogs");
        found.lacks_program(Need::Freeze, "fsfreeze", "util-linux");
        if !Path::new(throttle::CONTROLLER).join("cgroup.procs").exists() {
            found.lacks(Need::Throttle, "no blkio control groups of version 1");
        }
        found.lacks_program(Need::Firewall, "nft", "nftables");
        if setting.net != NetKind::Namespaces {
            found.lacks(Need::Firewall, "nodes share the loopback (--net=namespaces needs root)");
        }
        if !CLOCK_LIBRARIES.iter().any(|path| Path::new(path).exists()) {
            found.lacks(Need::ShiftClock, "libfaketime is not installed (Debian: faketime)");
        }
        for (need, least) in [(Need::TwoNodes, 2), (Need::ThreeNodes, 3)] {
            if setting.nodes < least {
                found.lacks(need, &format!("needs {least} nodes"));
            }
        }
        if setting.nodes < 2 {
            found.lacks(Need::Join, "needs 2 nodes");
        }
        if !setting.released {
            found.lacks(Need::Released, "there is no older release (--released)");
        }
        if !setting.help.contains("--cluster.join") {
            found.lacks(Need::Join, "this pharos has no --cluster.join");
        }
        match setting.store {
            StoreKind::Directory => found.lacks(Need::Bucket, "the object store is a directory (--store=s3)"),
            StoreKind::S3 => found.lacks(Need::StoreDirectory, "the object store is a bucket"),
        }
        if !setting.has_memory_limit {
            found.lacks(Need::MemoryLimit, "nodes have no memory limit (--flag=--memory.limit=…)");
        }
        found
    }

    fn lacks(&mut self, need: Need, reason: &str) {
        self.missing.insert(need, reason.to_owned());
    }

    fn lacks_program(&mut self, need: Need, program: &str, package: &str) {
        if !command::installed(program) {
            self.lacks(need, &format!("{program} is not installed (Debian: {package})"));
        }
    }

    /// Returns the reason for the first of `needs` that is missing, if any.
    pub fn missing(&self, needs: &[Need]) -> Option<&str> {
        needs.iter().find_map(|need| self.missing.get(need)).map(String::as_str)
    }

    /// Returns the reason if a missing tool or privilege is all that prevents a fault with these needs.
    /// A fault that does not apply to the run, such as a partition of a single node, gives `None`.
    pub fn missing_on_machine(&self, needs: &[Need]) -> Option<&str> {
        let applies = needs.iter().all(|need| need.is_of_the_machine() || !self.missing.contains_key(need));
        self.missing(needs).filter(|_| applies)
    }
}

/// Returns the reason if no run is possible with this network and these disks.
pub fn impossible(net: NetKind, disk: DiskKind) -> Option<&'static str> {
    let isolated = net == NetKind::Namespaces || disk == DiskKind::Image;
    (isolated && !isolation::is_inside())
        .then_some("namespaces and disk images need root, on a machine that permits namespaces")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_missing_ability_has_a_reason() {
        let plain = Setting::PLAIN;
        let found = Abilities::find(plain);
        assert_eq!(found.missing(&[]), None);
        for need in [Need::Image, Need::Firewall, Need::TwoNodes, Need::ThreeNodes, Need::Join] {
            assert!(found.missing(&[need]).is_some(), "{need:?}");
        }
        let three = Abilities::find(Setting { nodes: 3, help: "--cluster.join", ..plain });
        assert_eq!(three.missing(&[Need::ThreeNodes, Need::Join]), None);
    }

    #[test]
    fn only_a_fault_that_applies_to_the_run_is_missing_on_the_machine() {
        let single = Setting::PLAIN;
        let partition = [Need::Firewall, Need::ThreeNodes];
        assert_eq!(Abilities::find(single).missing_on_machine(&partition), None);
        let three = Abilities::find(Setting { nodes: 3, ..single });
        assert!(three.missing_on_machine(&partition).is_some_and(|reason| reason.contains("needs root")));
        assert_eq!(three.missing_on_machine(&[Need::ThreeNodes]), None);
    }
}
