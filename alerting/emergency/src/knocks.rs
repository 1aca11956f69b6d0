//! Asks unreachable nodes through the bucket whether they lead a partition. Format: `docs/format/emergency.md`.

use std::time::Duration;

use bytes::Bytes;
use pharos_model::{NodeId, TimestampMs};
use pharos_storage::object::{Bucket, ObjectError};
use tokio::time::timeout;

/// A bucket that is slower than this witnesses nothing, because the responses of other nodes would be late too.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
const RESPOND_TIMEOUT: Duration = Duration::from_secs(10);
const FOLLOWS: &str = "follows";
const LEADS: &str = "leads";

#[derive(Clone, Debug)]
pub struct Knocks {
    bucket: Bucket,
    cluster: String,
}

/// A node's last response, which is empty if it has never responded. Each differs from the one before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response(pub Bytes);

impl Response {
    pub(crate) fn may_lead(&self) -> bool {
        !self.0.starts_with(FOLLOWS.as_bytes())
    }
}

impl Knocks {
    pub fn new(bucket: &Bucket, cluster: &str) -> Self {
        Self { bucket: bucket.for_health_checks(), cluster: cluster.to_owned() }
    }

    /// Returns a node's last response and asks for another. Returns `None` if the bucket fails.
    pub(crate) async fn ask(&self, node: NodeId) -> Option<Response> {
        let asking = async {
            let response = self.bucket.get_optional(&self.key(node, "response")).await.ok()?;
            self.bucket.put(&self.key(node, "knock"), Bytes::new()).await.ok()?;
            Some(Response(response.unwrap_or_default()))
        };
        timeout(ASK_TIMEOUT, Box::pin(asking)).await.ok()?
    }

    /// Responds if another node has knocked for this one.
    pub(crate) async fn respond(&self, own: NodeId, is_leader: bool, now: TimestampMs) {
        let responding = async {
            let knock = self.key(own, "knock");
            if self.bucket.get_optional(&knock).await?.is_some() {
                let role = if is_leader { LEADS } else { FOLLOWS };
                self.bucket.put(&self.key(own, "response"), format!("{role} {now}").into()).await?;
                self.bucket.delete(&knock).await?;
            }
            Ok::<_, ObjectError>(())
        };
        // A failing bucket is reported elsewhere.
        drop(timeout(RESPOND_TIMEOUT, Box::pin(responding)).await);
    }

    fn key(&self, node: NodeId, kind: &str) -> String {
        format!("state/nodes/{}.{}.{kind}", self.cluster, node.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_response_of_a_follower_rules_a_leader_out() {
        assert!(!Response(Bytes::from_static(include_bytes!("../testdata/response-1"))).may_lead());
        assert!(Response("unknown 1".into()).may_lead());
    }
}
