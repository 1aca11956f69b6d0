//! The port to other nodes: calls, uploads and downloads, all of them bytes with a method number.
//!
//! [`Network`](crate::Network) is the one over the network; tests and simulations bring one in memory, whose links can be cut. Who receives is a
//! [`Service`].
//! What the bytes mean is the business of both ends: Raft groups speak [`Method`]s below [`Method::APPLICATION`], the
//! application those from there on.

mod no_peers;

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use pharos_model::NodeId;

pub use no_peers::NoPeers;

/// What a call is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Method(pub u16);

impl Method {
    /// Methods from here on belong to whoever embeds the Raft groups.
    pub const APPLICATION: Self = Self(0x100);
}

/// Bytes in pieces, or the reason why no more come. Ends early when it is dropped.
pub type ByteStream = BoxStream<'static, Result<Bytes, CallError>>;

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Certainly not received.
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable { node: NodeId, reason: String },
    /// Perhaps received and done.
    #[error("node {node} did not answer: {reason}")]
    NoAnswer { node: NodeId, reason: String },
    /// The other side's own words.
    #[error("{reason}")]
    Rejected { reason: String },
}

/// The way to other nodes.
#[async_trait]
pub trait Peers: Send + Sync + std::fmt::Debug + 'static {
    /// A small question and a small answer, each at most a few MiB. Calls to one node keep their order on the way but may be
    /// answered in any.
    async fn call(&self, to: NodeId, method: Method, body: Bytes, timeout: Duration) -> Result<Bytes, CallError>;

    /// Many bytes there, a small answer back.
    async fn upload(&self, to: NodeId, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError>;

    /// A small question, many bytes back.
    async fn download(&self, to: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError>;

    /// Keeps in touch with the node from now on, though nobody calls it: something has to come from it at least twice in the longest
    /// election time (1.5 s) while it is well, for groups do not elect without a majority that is heard.
    fn keep_alive(&self, node: NodeId);

    /// How long ago anything came from the node; `None` when nothing ever did.
    fn since_last_message(&self, node: NodeId) -> Option<Duration>;

    /// Whether anything came from the node that recently.
    fn is_reachable(&self, node: NodeId, silence_max: Duration) -> bool {
        self.since_last_message(node).is_some_and(|silence| silence <= silence_max)
    }
}

/// What a node does for others. Called concurrently; a call that is given up by its caller is dropped.
#[async_trait]
pub trait Service: Send + Sync + 'static {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError>;

    async fn upload(&self, from: NodeId, method: Method, header: Bytes, pieces: ByteStream)
    -> Result<Bytes, CallError>;

    async fn download(&self, from: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError>;
}
