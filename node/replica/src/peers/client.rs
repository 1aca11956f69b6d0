//! Sends requests to another node.

use std::time::Duration;

use bytes::Bytes;
use pharos_memory::{Account, MemoryError};
use pharos_model::NodeId;
use pharos_rpc::peers::{ByteStream, CallError, Peers};

use super::pieces::{cut, join, join_up_to, to_stream};
use super::request::kind::{Call, CallOrUpload, Download, Upload};
use super::request::{Message, PeerRequest};

/// The timeout of a call that has no reason for another one.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a [`CallOrUpload`] that is sent as a call, and the size of the pieces of a larger one.
const CALL_BYTES_MAX: usize = 1 << 20;
const LARGE_CALL_PIECE_BYTES: usize = 128 << 10;
/// Maximum size in bytes of one node's response to a download.
const DOWNLOAD_BYTES_MAX: usize = 256 << 20;

/// The reason why a download failed.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// The response exceeds this node's memory budget.
    #[error(transparent)]
    Memory(#[from] MemoryError),
}

pub async fn call<R: PeerRequest<Kind = Call>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, CallError> {
    Message::from_bytes(peers.call(node, R::METHOD.number(), request.to_bytes(), timeout).await?)
}

pub async fn call_or_upload<R: PeerRequest<Kind = CallOrUpload>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
) -> Result<R::Response, CallError> {
    let method = R::METHOD.number();
    let body = request.to_bytes();
    Message::from_bytes(if body.len() <= CALL_BYTES_MAX {
        peers.call(node, method, body, RESPONSE_TIMEOUT).await?
    } else {
        peers.upload(node, method, Bytes::new(), cut(body, LARGE_CALL_PIECE_BYTES)).await?
    })
}

pub async fn upload<R: PeerRequest<Kind = Upload>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
    body: Bytes,
) -> Result<R::Response, CallError> {
    let response = peers.upload(node, R::METHOD.number(), request.to_bytes(), to_stream(body)).await?;
    // The node has handled the upload, so this is not a rejection.
    Message::from_bytes(response).map_err(|error| CallError::NoResponse { node, reason: error.to_string() })
}

/// Returns the pieces of a response as they arrive.
pub async fn open_download<R: PeerRequest<Kind = Download>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
) -> Result<ByteStream, CallError> {
    peers.download(node, R::METHOD.number(), request.to_bytes()).await
}

/// Requests a response of at most `bytes_max` bytes.
pub async fn download_up_to<R: PeerRequest<Kind = Download>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
    bytes_max: usize,
) -> Result<R::Response, CallError> {
    Message::from_bytes(join_up_to(open_download(peers, node, request).await?, bytes_max).await?)
}

/// Requests a possibly large response. Its bytes are charged to `memory` until they have been decoded.
pub async fn download<R: PeerRequest<Kind = Download>>(
    peers: &dyn Peers,
    node: NodeId,
    request: &R,
    memory: &Account,
) -> Result<R::Response, DownloadError> {
    let pieces = open_download(peers, node, request).await?;
    let mut charge = Charge { bytes: 0, memory };
    let response = join(pieces, DOWNLOAD_BYTES_MAX, |bytes| charge.add(bytes)).await?;
    Ok(Message::from_bytes(response)?)
}

/// Bytes that are charged to a memory account. They are released on drop, even after an error, because the request may
/// go on to try another node.
struct Charge<'a> {
    bytes: usize,
    memory: &'a Account,
}

impl Charge<'_> {
    fn add(&mut self, bytes: usize) -> Result<(), DownloadError> {
        self.memory.try_grow(bytes)?;
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.memory.shrink(self.bytes);
    }
}
