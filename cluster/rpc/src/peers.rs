//! The interface to other nodes: calls, uploads and downloads, each consisting of a method number and opaque bytes.
//!
//! [`Network`](crate::Network) implements it over the network. Tests and simulations use an in-memory implementation
//! whose links can be cut. The receiving side is a [`Service`].
//!
//! The two ends define the meaning of the bytes. Raft groups use [`Method`]s below [`Method::APPLICATION`], and the
//! application uses the rest.

mod no_peers;

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use pharos_model::NodeId;

pub use no_peers::NoPeers;

/// The number that identifies an RPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Method(pub u16);

impl Method {
    /// The first method number that is reserved for the application that embeds the Raft groups.
    pub const APPLICATION: Self = Self(0x100);
}

/// A stream of byte chunks that may end with an error. Dropping it aborts the transfer.
pub type ByteStream = BoxStream<'static, Result<Bytes, CallError>>;

/// The reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The peer certainly did not process the call.
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable { node: NodeId, reason: String },
    /// The outcome is unknown: the peer may have received and executed the call.
    #[error("node {node} did not answer: {reason}")]
    NoResponse { node: NodeId, reason: String },
    /// The peer rejected the call with this message.
    #[error("{reason}")]
    Rejected { reason: String },
}

/// The client interface for calling other nodes.
#[async_trait]
pub trait Peers: Send + Sync + std::fmt::Debug + 'static {
    /// Sends a request and returns the response, each at most a few MiB. Calls to one node arrive in order, but may
    /// complete in any order.
    async fn call(&self, to: NodeId, method: Method, body: Bytes, timeout: Duration) -> Result<Bytes, CallError>;

    /// Streams a large request to the node and returns a small response.
    async fn upload(&self, to: NodeId, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError>;

    /// Sends a small request and returns a large response as a stream.
    async fn download(&self, to: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError>;

    /// Keeps the connection to `node` active even when there are no calls. While the node is healthy, a message from it
    /// must arrive at least twice per maximum election timeout (1.5 s), because a group holds an election only when it
    /// is in contact with a quorum.
    fn keep_alive(&self, node: NodeId);

    /// Returns the time since the last message from `node`, or `None` if there has never been one. A node that is short of
    /// CPU [reports less](crate::Network::set_grace).
    fn since_last_message(&self, node: NodeId) -> Option<Duration>;

    /// Returns whether a message from `node` has arrived within `silence_max`.
    fn is_reachable(&self, node: NodeId, silence_max: Duration) -> bool {
        self.since_last_message(node).is_some_and(|silence| silence <= silence_max)
    }
}

/// The server-side handler for the requests of other nodes. It is called concurrently. When a caller cancels a call,
/// its future is dropped.
#[async_trait]
pub trait Service: Send + Sync + 'static {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError>;

    async fn upload(&self, from: NodeId, method: Method, header: Bytes, pieces: ByteStream)
    -> Result<Bytes, CallError>;

    async fn download(&self, from: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError>;
}
