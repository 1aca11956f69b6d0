//! Finds out through the store whether the cluster that owns it is running. The caller creates an object, and any
//! running node of that cluster deletes it. This needs no clock, and a copy of the store never seems to be in use.
//!
//! A single node can be asked too, and also leaves a response. Format: `docs/format/emergency.md`.

use bytes::Bytes;
use pharos_model::{NodeId, TimestampMs};

use crate::object::{Bucket, ObjectError};
use crate::restore::STATE_DIRECTORY;

/// The object with which one cluster is asked whether it is running.
#[derive(Clone, Debug)]
pub struct Knock {
    bucket: Bucket,
    key: String,
}

impl Knock {
    pub fn new(bucket: &Bucket, cluster: &str) -> Self {
        Self { bucket: bucket.clone(), key: format!("{STATE_DIRECTORY}/nodes/{cluster}.knock") }
    }

    pub async fn send(&self) -> Result<(), ObjectError> {
        self.bucket.put(&self.key, Bytes::new()).await
    }

    pub async fn is_pending(&self) -> Result<bool, ObjectError> {
        self.bucket.revalidate(&self.key).await?;
        self.bucket.exists(&self.key).await
    }

    /// Deletes the object if it exists. A caller that is still waiting takes that for a response.
    pub async fn clear(&self) -> Result<(), ObjectError> {
        if self.is_pending().await? { self.bucket.delete(&self.key).await } else { Ok(()) }
    }
}

/// A [`Knock`] for one node, and the object with its response.
#[derive(Clone, Debug)]
pub struct NodeKnock {
    knock: Knock,
    response_key: String,
    probe_key: String,
}

/// A node's last response, which is empty if it has never responded. Each differs from the one before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnockResponse(pub Bytes);

/// What a node says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It leads no partition.
    Follows,
    Leads,
    /// It leads a partition, and reaches a quorum of all the others.
    Serves,
}

impl NodeKnock {
    pub fn new(bucket: &Bucket, cluster: &str, node: NodeId) -> Self {
        let name = format!("{cluster}.{}", node.0);
        Self {
            knock: Knock::new(bucket, &name),
            response_key: format!("{STATE_DIRECTORY}/nodes/{name}.response"),
            probe_key: format!("{STATE_DIRECTORY}/nodes/{name}.probe"),
        }
    }

    /// Returns the node's last response, and asks for another.
    ///
    /// All survivors knock for the same node, and some stores accept only one write a second to a key. A knock is
    /// therefore written only if none is pending, so the caller needs [`Self::probe`] to know that the store takes writes.
    pub async fn ask(&self) -> Result<KnockResponse, ObjectError> {
        self.knock.bucket.revalidate(&self.response_key).await?;
        let response = self.knock.bucket.get_optional(&self.response_key).await?;
        if !self.knock.is_pending().await?
            && let Err(refusal) = self.knock.send().await
            && !self.knock.is_pending().await?
        {
            return Err(refusal);
        }
        Ok(KnockResponse(response.unwrap_or_default()))
    }

    /// Writes an object that only this node writes. If that fails, others may be unable to respond, and so their silence
    /// shows nothing.
    pub async fn probe(&self) -> Result<(), ObjectError> {
        self.knock.bucket.put(&self.probe_key, Bytes::new()).await
    }

    /// Responds if another node has knocked, and returns whether one has.
    pub async fn respond(&self, standing: Standing, now: TimestampMs) -> Result<bool, ObjectError> {
        let is_pending = self.knock.is_pending().await?;
        if is_pending {
            self.knock.bucket.put(&self.response_key, format!("{} {now}", standing.word()).into()).await?;
            self.knock.bucket.delete(&self.knock.key).await?;
        }
        Ok(is_pending)
    }
}

impl KnockResponse {
    /// An unknown response counts as that of a leader, which neither starts nor supersedes an emergency evaluation.
    pub fn standing(&self) -> Standing {
        let is_named = |standing: &Standing| self.0.starts_with(standing.word().as_bytes());
        [Standing::Follows, Standing::Serves].into_iter().find(is_named).unwrap_or(Standing::Leads)
    }
}

impl Standing {
    fn word(self) -> &'static str {
        match self {
            Self::Follows => "follows",
            Self::Leads => "leads",
            Self::Serves => "serves",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_response_of_a_follower_rules_a_leader_out() {
        let kept = Bytes::from_static(include_bytes!("../../testdata/knock-response-1"));
        assert_eq!(KnockResponse(kept).standing(), Standing::Follows);
        assert_eq!(KnockResponse("unknown 1".into()).standing(), Standing::Leads);
    }
}
