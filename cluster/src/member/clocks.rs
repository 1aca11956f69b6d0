//! Compares this node's clock with those of the metadata group's voters, of which there are at most five.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pharos_model::{Clock, NodeId, TimestampMs};
use pharos_rpc::peers::Peers;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::messages;
use crate::agreed_clock::{AgreedClock, ClockResponses, OtherClock};
use crate::method;
use crate::node::RaftNode;

/// Interval between polling rounds.
const ROUND_EVERY: Duration = Duration::from_secs(10);
/// Minimum interval between rounds, which applies if the local clock keeps jumping.
const ROUND_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Interval between rounds until a quorum has reported its settled time, for which some writes wait.
const ROUND_EVERY_WHILE_UNSETTLED: Duration = Duration::from_millis(250);
/// Timeout of a clock request. Slower responses are ignored, because it is too uncertain when their clock was read.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A reading of a node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Time {
    now_ms: i64,
    /// The time that the node's clock has shown consistently for a day, which sealing and deletion use. `None` while
    /// the node is starting.
    #[serde(default)]
    settled_ms: Option<i64>,
}

impl Time {
    pub(super) fn of(clock: &AgreedClock) -> Self {
        let (now_ms, settled_ms) = clock.shown();
        Self { now_ms, settled_ms }
    }
}

#[derive(Clone)]
pub(super) struct ClockPoller {
    pub(super) node: Arc<RaftNode>,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) clock: Arc<AgreedClock>,
}

impl ClockPoller {
    pub(super) async fn run(self) {
        loop {
            if self.clock.steady_ms() == TimestampMs::MIN {
                sleep(ROUND_EVERY_WHILE_UNSETTLED).await;
            } else {
                sleep(ROUND_PAUSE_MIN).await;
                // The wait ends early if the local clock jumps.
                drop(timeout(ROUND_EVERY - ROUND_PAUSE_MIN, self.clock.was_set()).await);
            }
            self.round().await;
        }
    }

    pub(super) async fn round(&self) {
        let mut others = self.node.meta_group().status().all_voters();
        let own_votes = others.remove(&self.node.node_id());
        let polled = others.len();
        let responses = join_all(others.into_iter().map(|node| self.request_clock(node))).await;
        self.clock.observe(&ClockResponses { polled, own_votes, clocks: responses.into_iter().flatten().collect() });
    }

    /// Reads another node's clock. The reading is assumed to be from the midpoint of the round trip.
    async fn request_clock(&self, node: NodeId) -> Option<OtherClock> {
        let requested_at = self.clock.monotonic();
        let response = self.peers.call(node, method::TIME, Bytes::new(), RESPONSE_TIMEOUT).await.ok()?;
        let Time { now_ms, settled_ms } = messages::decode(&response).ok()?;
        let took = self.clock.monotonic().saturating_sub(requested_at);
        if took > RESPONSE_TIMEOUT {
            return None;
        }
        let since_start_ms = i64::try_from((requested_at + took / 2).as_millis()).ok()?;
        let start_ms = |time_ms: i64| time_ms.saturating_sub(since_start_ms);
        Some(OtherClock { start_ms: start_ms(now_ms), settled_start_ms: settled_ms.map(start_ms) })
    }
}
