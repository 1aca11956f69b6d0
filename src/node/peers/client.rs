//! How a node asks another: the methods, and their messages as bytes. [`crate::node::peer_api`] answers. Layout: `docs/format/wire.md`.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use pharos_model::NodeId;
use pharos_query::memory::{Account, MemoryError};
use pharos_rpc::peers::{CallError, Method, Peers};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Methods of this package.
pub(crate) mod method {
    use pharos_rpc::peers::Method;

    /// A call: [`pharos_query::distributed::Worker::answer`].
    pub(crate) const QUERY_QUESTION: Method = Method(0x100);
    /// A download: [`pharos_query::distributed::Worker::serve`].
    pub(crate) const QUERY_PART: Method = Method(0x101);
    /// A download: what indexes and heads know of some partitions.
    pub(crate) const FIND: Method = Method(0x102);
    /// A download: what the node knows of the targets that it scrapes.
    pub(crate) const TARGETS: Method = Method(0x104);
    /// A call: to delete series of a partition that the node leads.
    pub(crate) const DELETE: Method = Method(0x103);
    /// A call: what the node says of the configuration that it goes by.
    pub(crate) const CONFIG: Method = Method(0x105);
    /// A download: what there is to see of the rule groups that the node evaluates.
    pub(crate) const RULES: Method = Method(0x106);
    /// A call, or an upload of what is too long for one: messages to the node's Alertmanager.
    pub(crate) const ALERTS: Method = Method(0x107);
    /// A download: the queries that the node has under way; or to end one of them.
    pub(crate) const ACTIVE_QUERIES: Method = Method(0x108);
    /// An upload: a part of a block to a node that leads its partition. A call without a body asks whether the node knows that.
    pub(crate) const IMPORT: Method = Method(0x109);
    /// A download: what batch jobs have pushed.
    pub(crate) const PUSHED: Method = Method(0x10a);
    /// A call: to mend a data file of a partition that the node leads.
    pub(crate) const REPAIR: Method = Method(0x10b);
}

/// Longest wait for the answer to a call.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(30);
const PIECE_BYTES: usize = 256 << 10;
/// Most bytes of an answer about indexes of one node.
const FOUND_BYTES_MAX: usize = 256 << 20;

pub(crate) fn to_stream(whole: Bytes) -> BoxStream<'static, Result<Bytes, CallError>> {
    let cuts = (0..whole.len()).step_by(PIECE_BYTES);
    let pieces: Vec<_> = cuts.map(|at| Ok(whole.slice(at..whole.len().min(at + PIECE_BYTES)))).collect();
    stream::iter(pieces).boxed()
}

/// Why there is no answer that may be large.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DownloadError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// It does not fit here.
    #[error(transparent)]
    Memory(#[from] MemoryError),
}

/// Asks a node for an answer that may be large. `memory` pays for its text while that is read.
pub(crate) async fn download<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    question: &impl Serialize,
    memory: &Account,
) -> Result<T, DownloadError> {
    let mut pieces = peers.download(node, method, encode(question)).await?;
    let mut text = AccountedBuffer { bytes: Vec::new(), memory };
    while let Some(piece) = pieces.try_next().await? {
        if text.bytes.len() + piece.len() > FOUND_BYTES_MAX {
            return Err(rejected(format!("node {node} answers with more than {FOUND_BYTES_MAX} bytes")).into());
        }
        text.add(&piece)?;
    }
    Ok(decode(&text.bytes)?)
}

/// The text of an answer. What it takes is given back however the reading ends: the request may go on and ask another node.
struct AccountedBuffer<'a> {
    bytes: Vec<u8>,
    memory: &'a Account,
}

impl AccountedBuffer<'_> {
    fn add(&mut self, piece: &[u8]) -> Result<(), MemoryError> {
        self.memory.try_grow(piece.len())?;
        self.bytes.extend_from_slice(piece);
        Ok(())
    }
}

impl Drop for AccountedBuffer<'_> {
    fn drop(&mut self) {
        self.memory.shrink(self.bytes.len());
    }
}

/// Asks a node something with a small answer.
pub(crate) async fn call<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    question: &impl Serialize,
) -> Result<T, CallError> {
    decode(&peers.call(node, method, encode(question), ANSWER_MAX).await?)
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(message).expect("texts, numbers and lists of them always have a JSON form"))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(bytes).map_err(|error| rejected(format!("a message cannot be read: {error}")))
}

pub(crate) fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}
