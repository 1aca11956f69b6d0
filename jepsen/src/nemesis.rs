//! The nemesis, which decides which faults happen when and on which nodes, and injects them.
//!
//! [`schedule`] generates the steps from the seed. It determines everything except which node is the leader. `act`
//! applies the steps to processes, disks and networks.

mod act;
mod explosion;
mod lasting;
mod members;
mod old_disk;
pub mod partition;
pub mod schedule;

pub use act::{Nemesis, Outcome};
pub(crate) use act::{heal, inject};
pub use lasting::Lasting;

use crate::env::abilities::Need;
use crate::env::damage::Files;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Kill(Extent),
    KillZone,
    Pause(Extent),
    PowerLoss(Extent),
    PowerLossAndPause,
    Terminate,
    Rolling,
    GuardedRolling,
    Upgrade,
    Partition,
    LeaderAlone,
    Loss(Extent),
    SlowLink(Extent),
    DiskFull,
    FullRestart,
    SlowDisk,
    HungDisk,
    Clock(Extent),
    ClocksApart,
    Damage(Files),
    /// One node gets an old copy of its disk back. The extent is that of the restart.
    OldDisk(Extent),
    Certificate,
    Undeletable,
    Reload,
    Replace,
    Resize,
    Grow,
    Lasting(Lasting),
}

/// The nodes that a fault affects, for faults that exist in several sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    One,
    /// The node that leads the most partitions.
    Leader,
    Majority,
    All,
}

/// The number of nodes that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    One,
    Two,
    Majority,
    All,
    /// All nodes are affected, but only through their links or one after another, so that a quorum keeps working.
    Across,
}

impl Fault {
    pub const ALL: [Self; 51] = [
        Self::Kill(Extent::One),
        Self::Kill(Extent::Leader),
        Self::Kill(Extent::Majority),
        Self::Kill(Extent::All),
        Self::KillZone,
        Self::Pause(Extent::One),
        Self::Pause(Extent::Leader),
        Self::Pause(Extent::Majority),
        Self::Pause(Extent::All),
        Self::PowerLoss(Extent::One),
        Self::PowerLoss(Extent::Leader),
        Self::PowerLoss(Extent::Majority),
        Self::PowerLoss(Extent::All),
        Self::PowerLossAndPause,
        Self::Terminate,
        Self::Rolling,
        Self::GuardedRolling,
        Self::Upgrade,
        Self::Partition,
        Self::LeaderAlone,
        Self::Loss(Extent::One),
        Self::Loss(Extent::All),
        Self::SlowLink(Extent::One),
        Self::SlowLink(Extent::All),
        Self::DiskFull,
        Self::FullRestart,
        Self::SlowDisk,
        Self::HungDisk,
        Self::Clock(Extent::One),
        Self::Clock(Extent::All),
        Self::ClocksApart,
        Self::Damage(Files::Checkpoints),
        Self::Damage(Files::Log),
        Self::Damage(Files::Chunks),
        Self::Damage(Files::Manifests),
        Self::OldDisk(Extent::Leader),
        Self::OldDisk(Extent::All),
        Self::Certificate,
        Self::Undeletable,
        Self::Reload,
        Self::Replace,
        Self::Resize,
        Self::Grow,
        Self::Lasting(Lasting::FullDisk),
        Self::Lasting(Lasting::HungDisk),
        Self::Lasting(Lasting::CrawlingDisk),
        Self::Lasting(Lasting::StarvedLink),
        Self::Lasting(Lasting::StoreDown),
        Self::Lasting(Lasting::BucketDown),
        Self::Lasting(Lasting::NoQuorum),
        Self::Lasting(Lasting::Explosion),
    ];

    pub fn name(self) -> &'static str {
        use Extent::{All, Leader, Majority, One};
        match self {
            Self::Kill(One) => "kill",
            Self::Kill(Leader) => "kill-leader",
            Self::Kill(Majority) => "kill-majority",
            Self::Kill(All) => "kill-all",
            Self::KillZone => "kill-zone",
            Self::Pause(One) => "pause",
            Self::Pause(Leader) => "pause-leader",
            Self::Pause(Majority) => "pause-majority",
            Self::Pause(All) => "pause-all",
            Self::PowerLoss(One) => "power-loss",
            Self::PowerLoss(Leader) => "power-loss-leader",
            Self::PowerLoss(Majority) => "power-loss-majority",
            Self::PowerLoss(All) => "power-loss-all",
            Self::PowerLossAndPause => "power-loss-and-pause",
            Self::Terminate => "terminate",
            Self::Rolling => "rolling",
            Self::GuardedRolling => "guarded-rolling",
            Self::Upgrade => "upgrade",
            Self::Partition => "partition",
            Self::LeaderAlone => "leader-alone",
            Self::Loss(All) => "loss-all",
            Self::Loss(_) => "loss",
            Self::SlowLink(All) => "slow-link-all",
            Self::SlowLink(_) => "slow-link",
            Self::DiskFull => "disk-full",
            Self::FullRestart => "full-restart",
            Self::SlowDisk => "slow-disk",
            Self::HungDisk => "hung-disk",
            Self::Clock(All) => "clock-all",
            Self::Clock(_) => "clock",
            Self::ClocksApart => "clocks-apart",
            Self::Damage(Files::Checkpoints) => "damaged-checkpoints",
            Self::Damage(Files::Log) => "damaged-log",
            Self::Damage(Files::Chunks) => "damaged-chunks",
            Self::Damage(Files::Manifests) => "damaged-manifests",
            Self::OldDisk(All) => "old-disk-all",
            Self::OldDisk(_) => "old-disk",
            Self::Certificate => "expired-certificate",
            Self::Undeletable => "undeletable",
            Self::Reload => "reload",
            Self::Replace => "replace",
            Self::Resize => "resize",
            Self::Grow => "grow",
            Self::Lasting(fault) => fault.name(),
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fault| fault.name() == name)
    }

    /// Returns a description for the list of faults.
    pub fn about(self) -> &'static str {
        match self {
            Self::Kill(_) => "SIGKILL, started again after a while",
            Self::KillZone => "SIGKILL to all nodes of one zone, which are started again after a while",
            Self::Pause(_) => "SIGSTOP, SIGCONT after a while",
            Self::PowerLoss(_) => "disks lose unsynced data simultaneously, then the nodes are killed",
            Self::PowerLossAndPause => "power loss of one node while another is paused",
            Self::Terminate => "SIGTERM to one node, which must exit by itself",
            Self::Rolling => "SIGTERM to all nodes, one after the other, each when the one before is ready again",
            Self::GuardedRolling => {
                "a rolling restart that obeys `pharos cluster can-stop`, begun while a node is down"
            }
            Self::Upgrade => "SIGTERM to one node of the older release, which comes back with the newer one",
            Self::Partition => "network partition: halves, deaf, mute, ring, one alone, flapping",
            Self::LeaderAlone => "the node that leads the most partitions is isolated",
            Self::Loss(_) => "packet loss to one node or to all nodes, except for client traffic",
            Self::SlowLink(_) => "one node or all nodes receive only 64 to 512 KB per second from the others",
            Self::DiskFull => "one node's disk has no room left",
            Self::FullRestart => "SIGKILL to a node whose disk is full; the node must start anyway",
            Self::SlowDisk => "one node's disk writes only 256 KB to 1 MB per second",
            Self::HungDisk => "all writes to one node's disk block",
            Self::Clock(Extent::All) => "all nodes' wall clocks jump by a day, ahead or back",
            Self::Clock(_) => {
                "one node's wall clock jumps, by up to a day ahead or 100 days back, or runs 10 % fast or slow"
            }
            Self::ClocksApart => "nodes' wall clocks differ by up to 30 s",
            Self::Damage(Files::Checkpoints) => "SIGKILL, and a byte of each partition's newest checkpoint is changed",
            Self::Damage(Files::Log) => "SIGKILL, and a byte of the newest WAL segment is changed",
            Self::Damage(Files::Chunks) => "SIGKILL, and a byte of each chunk file is changed",
            Self::Damage(Files::Manifests) => "SIGKILL, and a byte of each partition's newest manifest is changed",
            Self::OldDisk(Extent::All) => {
                "SIGKILL to all nodes, and one starts from a copy of its disk that is seconds old"
            }
            Self::OldDisk(_) => "SIGKILL to one node, which starts from a copy of its disk that is seconds old",
            Self::Certificate => "a node is started with an expired certificate, and gets a new one while it runs",
            Self::Undeletable => {
                "no object can be deleted, while all nodes' clocks are an hour ahead, so that many are due"
            }
            Self::Reload => {
                "all nodes get another configuration while they run: alerts go to another receiver, rules have another interval"
            }
            Self::Replace => "one node is lost permanently, and an empty one joins at its address",
            Self::Resize => "a new node joins, then any one node leaves: drained and removed, or killed and removed",
            Self::Grow => "partitions are added or the writers' series are spread, which the next faults then disturb",
            Self::Lasting(fault) => fault.about(),
        }
    }

    /// Returns whether the fault shifts the clocks of nodes.
    pub fn shifts_clocks(self) -> bool {
        matches!(self, Self::Clock(_) | Self::ClocksApart | Self::Undeletable)
    }

    pub fn needs(self) -> &'static [Need] {
        use Extent::{Leader, One};
        match self {
            Self::Kill(One) | Self::Terminate | Self::Pause(One) | Self::Reload => &[],
            Self::Kill(_) | Self::Pause(_) | Self::Rolling => &[Need::TwoNodes],
            Self::Upgrade => &[Need::Released],
            Self::PowerLoss(One) => &[Need::Image, Need::PowerCut],
            Self::PowerLoss(_) => &[Need::Image, Need::PowerCut, Need::TwoNodes],
            Self::PowerLossAndPause => &[Need::Image, Need::PowerCut, Need::ThreeNodes],
            Self::Partition | Self::LeaderAlone => &[Need::Firewall, Need::ThreeNodes],
            Self::Loss(One | Leader) | Self::SlowLink(One | Leader) => &[Need::Firewall, Need::ThreeNodes],
            Self::Loss(_) | Self::SlowLink(_) => &[Need::Firewall, Need::TwoNodes],
            Self::DiskFull | Self::FullRestart => &[Need::Image],
            Self::SlowDisk => &[Need::Image, Need::Throttle],
            Self::HungDisk => &[Need::Image, Need::Freeze],
            Self::Clock(One) => &[Need::ShiftClock],
            Self::Clock(_) | Self::ClocksApart => &[Need::ShiftClock, Need::TwoNodes],
            Self::Damage(Files::Manifests) => &[Need::ThreeNodes, Need::StoreDirectory],
            Self::Damage(_) | Self::Certificate | Self::GuardedRolling | Self::KillZone => &[Need::ThreeNodes],
            Self::Undeletable => &[Need::Image, Need::ShiftClock, Need::TwoNodes, Need::StoreDirectory],
            Self::OldDisk(_) | Self::Replace | Self::Resize | Self::Grow => &[Need::ThreeNodes, Need::Join],
            Self::Lasting(fault) => fault.needs(),
        }
    }

    pub fn reach(self) -> Reach {
        match self {
            Self::Kill(extent)
            | Self::Pause(extent)
            | Self::PowerLoss(extent)
            | Self::Loss(extent)
            | Self::SlowLink(extent)
            | Self::OldDisk(extent)
            | Self::Clock(extent) => match extent {
                Extent::One | Extent::Leader => Reach::One,
                Extent::Majority => Reach::Majority,
                Extent::All => Reach::All,
            },
            Self::PowerLossAndPause => Reach::Two,
            Self::Partition | Self::LeaderAlone | Self::Rolling | Self::Undeletable => Reach::Across,
            Self::ClocksApart | Self::Reload | Self::GuardedRolling | Self::Grow => Reach::Across,
            Self::Lasting(fault) => fault.reach(),
            _ => Reach::One,
        }
    }

    /// Returns whether the fault targets the node that leads the most partitions.
    pub fn aims_at_leader(self) -> bool {
        use Extent::Leader;
        matches!(self, Self::Kill(Leader) | Self::Pause(Leader) | Self::PowerLoss(Leader) | Self::LeaderAlone)
            || matches!(self, Self::OldDisk(_))
            || self.is_lasting() && self.reach() == Reach::One
    }

    /// Returns whether the fault lasts so long that the status must report it.
    pub fn is_lasting(self) -> bool {
        matches!(self, Self::Lasting(_))
    }

    /// Returns whether the fault stops node processes without warning.
    pub fn is_death(self) -> bool {
        matches!(self, Self::Kill(_) | Self::KillZone | Self::PowerLoss(_))
    }

    /// Returns whether the fault consists only of graceful shutdowns under load.
    pub fn is_graceful(self) -> bool {
        matches!(self, Self::Terminate | Self::Rolling | Self::Upgrade)
    }

    /// Returns the range from which the duration of the fault is drawn, in milliseconds.
    pub fn hold_ms(self) -> std::ops::Range<u64> {
        match self {
            // Some nodes return before the others notice, and some stay down for longer than an election takes.
            Self::Kill(Extent::One | Extent::Leader) | Self::PowerLoss(Extent::One | Extent::Leader) => 0..8_000,
            Self::Kill(_) | Self::PowerLoss(_) => 0..3_000,
            Self::KillZone => 8_000..20_000,
            Self::Terminate | Self::Rolling | Self::GuardedRolling | Self::Upgrade | Self::Reload => 0..500,
            Self::Grow => 0..500,
            // This is the delay before another node is killed during the change.
            Self::Replace | Self::Resize => 500..8_000,
            Self::Pause(_) | Self::HungDisk => 2_000..12_000,
            // The time passes twice: before the first node restarts, and again before the second one resumes.
            Self::PowerLossAndPause => 1_000..5_000,
            Self::Damage(_) => 0..3_000,
            // This is the age of the copy.
            Self::OldDisk(_) => 500..8_000,
            Self::DiskFull | Self::FullRestart => 3_000..8_000,
            Self::Partition
            | Self::LeaderAlone
            | Self::Loss(_)
            | Self::SlowLink(_)
            | Self::SlowDisk
            | Self::Clock(_)
            | Self::ClocksApart
            | Self::Certificate => 5_000..15_000,
            // Nodes compare their clocks every ten seconds, and only then check for objects to delete.
            Self::Undeletable => 20_000..25_000,
            Self::Lasting(fault) => fault.hold_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_found_by_their_names() {
        for fault in Fault::ALL {
            assert_eq!(Fault::named(fault.name()), Some(fault));
            assert!(!fault.hold_ms().is_empty(), "{fault:?}");
        }
        assert_eq!(Fault::named("meteor"), None);
    }
}
