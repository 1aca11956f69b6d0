//! The client side of requests between nodes: the methods and the encoding of their messages.
//! The layout is in `docs/format/wire.md`.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use pharos_memory::{Account, MemoryError};
use pharos_model::NodeId;
use pharos_rpc::peers::{CallError, Method, Peers};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The RPC methods of the layers above Raft.
pub mod method {
    use pharos_rpc::peers::Method;

    /// A call: a request to the query worker that has a small response.
    pub const WORKER_REQUEST: Method = Method(0x100);
    /// A download: runs a query fragment.
    pub const QUERY_PART: Method = Method(0x101);
    /// Like [`QUERY_PART`], at a low priority.
    pub const BACKGROUND_QUERY_PART: Method = Method(0x140);
    /// A download: the result of an index query on some partitions.
    pub const FIND: Method = Method(0x102);
    /// A download: the status of the targets that the node scrapes.
    pub const TARGETS: Method = Method(0x104);
    /// A call: deletes series in a partition that the node leads.
    pub const DELETE: Method = Method(0x103);
    /// A call: returns the node's configuration report.
    pub const CONFIG: Method = Method(0x105);
    /// A download: the status of the rule groups that the node evaluates.
    pub const RULES: Method = Method(0x106);
    /// A call, or an upload if the body is too large for one: messages for the node's Alertmanager.
    pub const ALERTS: Method = Method(0x107);
    /// A call: a request about the health of alerting, or to save posted alerts.
    pub const ALERTING: Method = Method(0x114);
    /// Like [`RULES`], for the groups that a tenant has uploaded.
    pub const TENANT_RULES: Method = Method(0x120);
    /// Like [`ALERTS`], for the Alertmanager of the tenant that the first line names.
    pub const TENANT_ALERTS: Method = Method(0x121);
    /// A download: lists the node's queries, or cancels one.
    pub const ACTIVE_QUERIES: Method = Method(0x108);
    /// An upload: sends a part of a block to the leader of its partition. A call without a body probes whether the node
    /// supports the method.
    pub const IMPORT: Method = Method(0x109);
    /// A download: the metrics that batch jobs have pushed.
    pub const PUSHED: Method = Method(0x10a);
    /// A call: repairs a data file of a partition that the node leads.
    pub const REPAIR: Method = Method(0x10b);
    /// A call: returns the node's report of the memory of its heads.
    pub const MEMORY: Method = Method(0x10c);
    /// A call: reports what the caller has accepted from tenants that have rate limits.
    pub const RATES: Method = Method(0x115);
    /// A call: returns which of the given series exist in a partition.
    pub const HAS_SERIES: Method = Method(0x10d);
    /// A call: counts the series of a tenant in some partitions.
    pub const COUNT_SERIES: Method = Method(0x128);
    /// A download: the series and the ingestion rates of tenants.
    pub const TENANT_USAGE: Method = Method(0x129);
    /// A call: drops a deleted tenant from a partition that the node leads.
    pub const DROP_TENANT: Method = Method(0x12a);
    /// A download: the state of WAL shipping in the partitions that the node leads.
    pub const SHIPPING: Method = Method(0x110);
    /// A call: returns the total sizes of the data files of a partition.
    pub const FILE_SIZES: Method = Method(0x116);
    /// A download: the matching samples in the head of a partition.
    pub const COPY_HEAD: Method = Method(0x150);
    /// A call: returns whether some partitions have sent all samples before a time to a remote write destination.
    pub const SENT_BEFORE: Method = Method(0x151);
    /// A download: a manifest from the cache on the node's disk.
    pub const MANIFEST: Method = Method(0x152);
}

/// Timeout of a call.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const PIECE_BYTES: usize = 256 << 10;
/// Maximum size in bytes of one node's response to a download.
const FOUND_BYTES_MAX: usize = 256 << 20;

pub fn to_stream(whole: Bytes) -> BoxStream<'static, Result<Bytes, CallError>> {
    let cuts = (0..whole.len()).step_by(PIECE_BYTES);
    let pieces: Vec<_> = cuts.map(|at| Ok(whole.slice(at..whole.len().min(at + PIECE_BYTES)))).collect();
    stream::iter(pieces).boxed()
}

/// The reason why a download failed.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// The response exceeds this node's memory budget.
    #[error(transparent)]
    Memory(#[from] MemoryError),
}

/// Requests a possibly large response from a node. The raw bytes are charged to `memory` while they are read.
pub async fn download<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    request: &impl Serialize,
    memory: &Account,
) -> Result<T, DownloadError> {
    let mut pieces = peers.download(node, method, encode(request)).await?;
    let mut text = AccountedBuffer { bytes: Vec::new(), memory };
    while let Some(piece) = pieces.try_next().await? {
        if text.bytes.len() + piece.len() > FOUND_BYTES_MAX {
            return Err(rejected(format!("the response of node {node} exceeds {FOUND_BYTES_MAX} bytes")).into());
        }
        text.add(&piece)?;
    }
    Ok(decode(&text.bytes)?)
}

/// Requests a response of at most `bytes_max` bytes from a node, and does not decode it.
pub async fn download_bytes(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    request: &(impl Serialize + Sync),
    bytes_max: usize,
) -> Result<Bytes, CallError> {
    let (mut pieces, mut bytes) = (peers.download(node, method, encode(request)).await?, Vec::new());
    while let Some(piece) = pieces.try_next().await? {
        if bytes.len() + piece.len() > bytes_max {
            return Err(rejected(format!("the response of node {node} exceeds {bytes_max} bytes")));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.into())
}

/// A response buffer that is charged to a memory account. The charge is released on drop, even after an error, because
/// the request may go on to try another node.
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

/// Sends a request that has a small response.
pub async fn call<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    request: &impl Serialize,
) -> Result<T, CallError> {
    decode(&peers.call(node, method, encode(request), RESPONSE_TIMEOUT).await?)
}

pub fn encode(message: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(message).expect("texts, numbers and lists of them always have a JSON form"))
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(bytes).map_err(|error| rejected(format!("cannot decode a message: {error}")))
}

pub fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}
