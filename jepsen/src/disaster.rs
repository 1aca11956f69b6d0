//! Disasters: faults from which a cluster recovers only with the help of an operator.
//!
//! A run has a single disaster instead of a schedule of faults. Its script destroys disks while W-set clients write and
//! read, and then follows `docs/manual/recovery.md`. [`crate::check::loss`] judges the samples, and
//! [`crate::check::expectations`] judges everything else that the script observed.

mod alerting;
mod emergency;
mod scripts;

mod stage;
mod witnesses;

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

use crate::env::Environment;
use crate::history::Recorder;
use crate::workload::SampleClock;
use stage::Stage;

const SHIP_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_SHIP_INTERVAL: Duration = Duration::from_secs(120);
/// Samples are sealed in blocks of five minutes. The retention flag would delete the first samples of a run, unless the
/// rules in `retention.yml` are in effect. A shorter retention would turn compaction off.
const FLAGS: [&str; 2] = ["--storage.seal-interval=5m", "--storage.tsdb.retention.time=10h"];
/// The hours of sample time, and the real time in which they pass. That time is longer than any script.
const SAMPLE_TIME: (f64, Duration) = (60.0, Duration::from_secs(900));

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Disaster {
    /// All disks are wiped, and a new cluster restores from the object store.
    AllDisks,
    /// Like all-disks, but the nodes ship their WAL at the default interval.
    DefaultShipping,
    /// All disks and the object store are lost, and a new cluster restores from a snapshot of the admin API.
    Snapshot,
    /// All nodes restart with a budget that is smaller than their heads.
    OversizedHeads,
    /// The bucket fails, and then the quorum is lost, while a dead man's switch listens. It needs --store=s3.
    Watchdog,
    /// Network partitions split three nodes while targets report faults. It needs --net=namespaces and --disk=image.
    SplitOfThree,
    /// Like split-of-three, but two of six nodes are cut off.
    SplitOfSix,
    /// All disks but one are wiped, and `pharos cluster recover` runs on a survivor that had been down.
    OneSurvivor,
    /// Two of four disks are wiped, and the lost partitions are restarted.
    LostPartitions,
    /// All nodes start from old copies of their disks.
    OldDisks,
    /// The nodes of a new cluster start one by one, and the first disk is wiped after the first acknowledgement.
    FirstDisk,
    /// All disks and `v1/cluster.json` are lost, and a new cluster is started on the object store.
    LostClaim,
}

impl Disaster {
    pub fn name(self) -> String {
        self.to_possible_value().expect("no disaster is hidden").get_name().to_owned()
    }

    pub fn nodes(self) -> usize {
        match self {
            Self::LostPartitions => 4,
            Self::SplitOfSix => 6,
            _ => 3,
        }
    }

    fn ship_interval(self) -> Duration {
        if self == Self::DefaultShipping { DEFAULT_SHIP_INTERVAL } else { SHIP_INTERVAL }
    }

    /// Returns the flags that the nodes need. `help` is the `--help` output of the binary, which may be of a release
    /// without shipping.
    pub fn flags(self, help: &str) -> Vec<String> {
        let flag = "--object-store.ship-interval";
        let shipping = (help.contains(flag) && self != Self::DefaultShipping)
            .then(|| format!("{flag}={}s", SHIP_INTERVAL.as_secs()));
        FLAGS.map(str::to_owned).into_iter().chain(shipping).collect()
    }

    /// Returns a clock that is fast enough for blocks to be sealed and compacted before and after the disaster.
    pub fn sample_clock(self) -> SampleClock {
        // Rules write at the current time, after which the heads would reject old samples.
        let has_rules = matches!(self, Self::Watchdog | Self::SplitOfThree | Self::SplitOfSix);
        SampleClock::new(if has_rules { 0.0 } else { SAMPLE_TIME.0 }, SAMPLE_TIME.1)
    }

    /// Starts the nodes, causes the disaster and recovers from it. All nodes are running afterwards.
    pub async fn play(self, environment: &mut Environment, recorder: &Recorder, clock: SampleClock) -> Result<()> {
        let stage = &mut Stage::new(self, environment, recorder, clock)?;
        match self {
            Self::AllDisks => scripts::all_disks(stage).await,
            Self::DefaultShipping => scripts::default_shipping(stage).await,
            Self::Snapshot => scripts::snapshot(stage).await,
            Self::OversizedHeads => scripts::oversized_heads(stage).await,
            Self::Watchdog => alerting::watchdog(stage).await,
            Self::SplitOfThree => emergency::split_of_three(stage).await,
            Self::SplitOfSix => emergency::split_of_six(stage).await,
            Self::OneSurvivor => scripts::one_survivor(stage).await,
            Self::LostPartitions => scripts::lost_partitions(stage).await,
            Self::OldDisks => scripts::old_disks(stage).await,
            Self::FirstDisk => scripts::first_disk(stage).await,
            Self::LostClaim => scripts::lost_claim(stage).await,
        }
    }
}
