//! Tells the rules of all nodes which targets seem to be down, because this node lacks the memory or the CPU to scrape them.
//! The first failure is announced before it is stored, and the health reports say when the failures have ended.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_emergency::starved;
use pharos_ingest::scrape::{ScrapeStatus, Starvation, StarvationListener, Target};
use pharos_model::TimestampMs;
use pharos_replica::peers::client;
use pharos_rules::gap::StarvedTarget;
use pharos_rules::gap::times::{REPORT_MS, duration};

use crate::Node;
use crate::alerting::transport::AlertingRequest;

/// Maximum size of the names in one message. Further targets count as down.
const NAME_BYTES_MAX: usize = 32 << 10;
/// What a target takes in a message besides its names.
const TARGET_OVERHEAD_BYTES: usize = 96;

/// Returns the targets for a health report: first those that starve, and then those that have recovered.
pub(super) fn targets(node: &Node, scrapes: &ScrapeStatus) -> Vec<StarvedTarget> {
    let now = node.clock().now_ms();
    let mut targets = starved::recent(scrapes, now);
    targets.extend(node.gaps.tracker.lock().orphaned_starvations(now));
    targets.sort_by_key(|target| target.until_ms.is_some());
    fitting(targets.into_iter())
}

/// Many targets starve at once, so those that begin during one announcement share the next.
#[derive(Debug)]
pub(crate) struct StarvationAnnouncer {
    node: Arc<Node>,
    next: Mutex<Announcement>,
    sending: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Announcement {
    number: u64,
    targets: Vec<StarvedTarget>,
}

impl StarvationAnnouncer {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self { node, next: Mutex::default(), sending: tokio::sync::Mutex::default() }
    }

    /// Returns the number of the announcement that will have the target.
    fn enqueue(&self, target: StarvedTarget) -> u64 {
        let mut next = self.next.lock();
        next.targets.push(target);
        next.number
    }

    /// Returns the targets of an announcement, unless another scrape has made it.
    fn take(&self, number: u64) -> Option<Vec<StarvedTarget>> {
        let mut next = self.next.lock();
        let following = Announcement { number: number + 1, targets: Vec::new() };
        (next.number == number).then(|| std::mem::replace(&mut *next, following).targets)
    }

    async fn announce(&self, targets: Vec<StarvedTarget>) {
        self.node.record_starved(&targets);

        let locator = &self.node.local.locator;
        let request = AlertingRequest::Starved(targets);
        let mut calls = Vec::new();
        for peer in locator.reachability().peers {
            // A peer that is too slow learns of the targets from the next health report.
            calls.push(client::call(&**locator.peers(), peer, &request, duration(REPORT_MS)));
        }
        join_all(calls).await;
    }
}

impl StarvationListener for StarvationAnnouncer {
    fn starved<'a>(&'a self, target: &'a Target, since_ms: TimestampMs) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let number = self.enqueue(starved::describe(target, Starvation { since_ms, until_ms: None }));
            let _sending = self.sending.lock().await;
            if let Some(targets) = self.take(number) {
                let targets = fitting(targets.into_iter());
                self.announce(targets).await;
            }
        })
    }
}

/// Returns the first targets, as far as they fit into one message.
fn fitting(targets: impl Iterator<Item = StarvedTarget>) -> Vec<StarvedTarget> {
    let mut bytes = 0;
    let fits = |target: &StarvedTarget| {
        bytes += TARGET_OVERHEAD_BYTES + target.tenant.len() + target.job.len() + target.instance.len();
        bytes <= NAME_BYTES_MAX
    };
    targets.take_while(fits).collect()
}
