//! Faults that last long enough for the cluster to notice them, work around them and report them in its status.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep_until};

use super::schedule::Step;
use super::{Reach, explosion};
use crate::client::encode_ballast;
use crate::env::Environment;
use crate::env::abilities::Need;
use crate::env::bucket::Bucket;
use crate::env::disk::Disk;
use crate::env::net::{Filter, set_filter};
use crate::env::node::Node;

/// The write rate of a crawling disk. A single WAL sync takes about a second at this rate.
const CRAWLING_BYTES_PER_SECOND: u64 = 8 << 10;
/// The rate of a starved link, which is too low even for the clients' writes.
const STARVED_KILOBYTES_PER_SECOND: u32 = 4;
/// The number of ballast requests of about 1 MiB each. Together they exceed the WAL's current and spare segments.
const BALLAST_REQUESTS: u64 = 140;

/// A kind of lasting fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lasting {
    FullDisk,
    HungDisk,
    CrawlingDisk,
    StarvedLink,
    StoreDown,
    BucketDown,
    NoQuorum,
    Explosion,
}

impl Lasting {
    pub fn name(self) -> &'static str {
        match self {
            Self::FullDisk => "lasting-full-disk",
            Self::HungDisk => "lasting-hung-disk",
            Self::CrawlingDisk => "lasting-crawling-disk",
            Self::StarvedLink => "lasting-starved-link",
            Self::StoreDown => "lasting-store-down",
            Self::BucketDown => "lasting-bucket-down",
            Self::NoQuorum => "lasting-no-quorum",
            Self::Explosion => "lasting-explosion",
        }
    }

    pub(super) fn about(self) -> &'static str {
        match self {
            Self::FullDisk => "the leader's disk is full, and large writes use up its spare WAL segments",
            Self::HungDisk => "all writes to the leader's disk block",
            Self::CrawlingDisk => "the leader's disk writes only 8 KB per second",
            Self::StarvedLink => "the leader receives only 4 KB per second from the other nodes",
            Self::StoreDown => "every request to the object store fails",
            Self::BucketDown => "every request to the S3 bucket fails, and a node is killed and restarted meanwhile",
            Self::NoQuorum => "a majority of the nodes is killed",
            Self::Explosion => "a sender creates more series, and larger requests, than fit into the nodes' memory",
        }
    }

    pub(super) fn needs(self) -> &'static [Need] {
        match self {
            Self::FullDisk => &[Need::Image, Need::ThreeNodes],
            Self::HungDisk => &[Need::Image, Need::Freeze, Need::ThreeNodes],
            Self::CrawlingDisk => &[Need::Image, Need::Throttle, Need::ThreeNodes],
            Self::StarvedLink => &[Need::Firewall, Need::ThreeNodes],
            Self::StoreDown => &[Need::Image, Need::PowerCut, Need::ThreeNodes, Need::StoreDirectory],
            Self::BucketDown => &[Need::Bucket, Need::ThreeNodes],
            Self::Explosion => &[Need::MemoryLimit, Need::ThreeNodes],
            Self::NoQuorum => &[Need::ThreeNodes],
        }
    }

    pub(super) fn reach(self) -> Reach {
        match self {
            Self::FullDisk | Self::HungDisk | Self::CrawlingDisk | Self::StarvedLink => Reach::One,
            Self::StoreDown | Self::BucketDown | Self::Explosion => Reach::Across,
            Self::NoQuorum => Reach::Majority,
        }
    }

    /// Returns the time after which the status must show the fault.
    pub fn reported_within(self) -> Duration {
        match self {
            // A node probes an idle object store every 5 s, and a probe may take 15 s to fail.
            Self::StoreDown | Self::BucketDown => Duration::from_secs(25),
            _ => Duration::from_secs(15),
        }
    }

    /// Returns the range of the fault's duration. It outlasts the lenient limits, so that these can still be broken.
    pub(super) fn hold_ms(self) -> std::ops::Range<u64> {
        let shortest = self.reported_within().as_millis() as u64 + 18_000;
        shortest..shortest + 4_000
    }

    pub(super) async fn inject(self, environment: &mut Environment, step: &Step) -> Result<()> {
        let node = &environment.nodes[step.order[0]];
        match self {
            Self::FullDisk => node.disk.fill(),
            Self::HungDisk => node.disk.freeze().await,
            Self::CrawlingDisk => node.throttle(Some(CRAWLING_BYTES_PER_SECOND)),
            Self::StarvedLink => limit_link(node, Some(STARVED_KILOBYTES_PER_SECOND)).await,
            Self::StoreDown => store(environment)?.sync_and_cut_power().await,
            Self::BucketDown => {
                bucket(environment)?.set_down(true);
                environment.nodes[step.order[0]].kill().await;
                environment.start(step.order[0]).await?;
                environment.wait_ready().await
            }
            Self::Explosion => explosion::fill_heads(environment).await,
            Self::NoQuorum => {
                for &at in step.victims() {
                    environment.nodes[at].kill().await;
                }
                Ok(())
            }
        }
    }

    /// Waits for the duration of the fault.
    pub(super) async fn hold(self, environment: &Environment, step: &Step) -> Result<()> {
        let until = Instant::now() + step.hold;
        if self == Self::Explosion {
            explosion::keep_sending(environment, until).await?;
        }
        if self == Self::FullDisk {
            let api = environment.nodes[step.order[1]].address.api.to_string();
            for seed in (0..BALLAST_REQUESTS).take_while(|_| Instant::now() < until) {
                // The response does not matter, because the ballast is meant to be rejected.
                environment.client.write(&api, encode_ballast(seed)).await;
            }
        }
        sleep_until(until).await;
        Ok(())
    }

    pub(super) async fn heal(self, environment: &mut Environment, step: &Step) -> Result<()> {
        let node = &environment.nodes[step.order[0]];
        match self {
            Self::FullDisk => node.disk.free()?,
            Self::HungDisk => node.disk.thaw().await,
            Self::CrawlingDisk => node.throttle(None)?,
            Self::StarvedLink => limit_link(node, None).await?,
            Self::StoreDown => store(environment)?.restore_power().await?,
            Self::BucketDown => bucket(environment)?.set_down(false),
            Self::Explosion => explosion::delete(environment).await?,
            Self::NoQuorum => {
                for &at in step.victims() {
                    environment.start(at).await?;
                }
            }
        }
        environment.wait_ready().await?;
        // The next fault must not be credited with a status that this one has caused.
        environment.wait_until_all_well().await
    }
}

fn store(environment: &Environment) -> Result<&Disk> {
    environment.objects.as_ref().context("no object store")
}

fn bucket(environment: &Environment) -> Result<&Bucket> {
    environment.bucket.as_ref().context("no bucket")
}

async fn limit_link(node: &Node, kilobytes_max: Option<u32>) -> Result<()> {
    let namespace = node.address.namespace.as_deref().context("a node without a namespace")?;
    set_filter(namespace, &Filter { kilobytes_max, ..Filter::default() }).await
}
