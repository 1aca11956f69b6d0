//! The `Peers` implementation for a standalone node.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_model::NodeId;

use super::{ByteStream, CallError, Method, Peers};

/// The peers of a standalone node. Every call fails as unreachable.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

fn nobody(node: NodeId) -> CallError {
    CallError::Unreachable { node, reason: "this node has no connections to others".to_owned() }
}

#[async_trait]
impl Peers for NoPeers {
    async fn call(&self, to: NodeId, _: Method, _: Bytes, _: Duration) -> Result<Bytes, CallError> {
        Err(nobody(to))
    }

    async fn upload(&self, to: NodeId, _: Method, _: Bytes, _: ByteStream) -> Result<Bytes, CallError> {
        Err(nobody(to))
    }

    async fn download(&self, to: NodeId, _: Method, _: Bytes) -> Result<ByteStream, CallError> {
        Err(nobody(to))
    }

    fn keep_alive(&self, _: NodeId) {}

    fn since_last_message(&self, _: NodeId) -> Option<Duration> {
        None
    }
}
