//! The client side of uploads and downloads.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::unfold;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tonic::{Request, Status, Streaming};

use super::{Client, ConnectionState, PeerConnection};
use crate::Shared;
use crate::byte_stream::{StreamPart, stream_parts, throttle};
use crate::metrics::GaugeGuard;
use crate::peers::{ByteStream, CallError, Method};
use crate::status::call_error;
use crate::wire::{DownloadPart, DownloadQuestion, Opening, UploadPart, download_part, put_caller, upload_part};

/// Held during a transfer: one of the peer's transfer permits, and a count in the transfers gauge.
type TransferSlot = (OwnedSemaphorePermit, GaugeGuard);

impl PeerConnection {
    /// Sends all pieces, then waits for the response. Dropping the future aborts the upload on the peer.
    pub(crate) async fn upload(&self, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        self.try_upload(method, header, pieces).await.inspect_err(|error| self.shared.metrics.failures.count(error))
    }

    /// Starts a download. Dropping the returned stream aborts the download on the peer.
    pub(crate) async fn download(&self, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        self.try_download(method, header).await.inspect_err(|error| self.shared.metrics.failures.count(error))
    }

    async fn try_upload(&self, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        let _slot = self.slot()?;
        let mut client = self.ready().await?;
        let failure = Arc::new(Mutex::new(None));
        // `_alive` is dropped together with this future, which terminates the stream without an end marker.
        let (_alive, given_up) = oneshot::channel::<()>();
        let opening =
            UploadPart { part: Some(upload_part::Part::Opening(Opening { method: method.0.into(), header })) };
        let parts = upload_parts(Arc::clone(&self.shared), pieces, Arc::clone(&failure));
        let parts = stream::once(async { opening }).chain(parts).take_until(given_up);
        let response = client.upload(self.request(parts)?).await;
        // A failure of the source stream is the root cause, so it takes precedence over the peer's error.
        if let Some(error) = failure.lock().take() {
            return Err(error);
        }
        response.map(|response| response.into_inner().body).map_err(|status| call_error(self.node, &status))
    }

    async fn try_download(&self, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        let slot = self.slot()?;
        let mut client = self.ready().await?;
        let request = self.request(DownloadQuestion { method: method.0.into(), header })?;
        let parts = client.download(request).await.map_err(|status| call_error(self.node, &status))?.into_inner();
        let node = self.node;
        Ok(unfold(Some((parts, slot)), move |open| async move {
            let (mut parts, slot): (Streaming<DownloadPart>, TransferSlot) = open?;
            match next_piece(&mut parts).await {
                Ok(Some(piece)) => Some((Ok(piece), Some((parts, slot)))),
                Ok(None) => None,
                Err(status) => Some((Err(call_error(node, &status)), None)),
            }
        })
        .boxed())
    }

    /// Returns a client for the connection, waiting for the first connection attempt if necessary.
    async fn ready(&self) -> Result<Client, CallError> {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            match &self.state.lock().phase {
                ConnectionState::Up(client) => return Ok(client.clone()),
                ConnectionState::Down(reason) | ConnectionState::Closed(reason) => {
                    return Err(self.unreachable(reason.clone()));
                }
                ConnectionState::Connecting => {}
            }
            changed.await;
        }
    }

    fn slot(&self) -> Result<TransferSlot, CallError> {
        let permit = Arc::clone(&self.transfers).try_acquire_owned().map_err(|_| {
            let max = self.shared.options.transfers_max;
            self.unreachable(format!("too many transfers with it at once: {max} uploads and downloads"))
        })?;
        Ok((permit, GaugeGuard::new(&self.shared.metrics.transfers_out)))
    }

    fn request<T>(&self, message: T) -> Result<Request<T>, CallError> {
        let caller = self.shared.identity.caller(self.node);
        let caller = caller.ok_or_else(|| self.unreachable("this node is in no cluster yet".to_owned()))?;
        let mut request = Request::new(message);
        put_caller(&caller, request.metadata_mut());
        Ok(request)
    }

    fn unreachable(&self, reason: String) -> CallError {
        CallError::Unreachable { node: self.node, reason }
    }
}

/// Converts `pieces` to rate-limited upload messages. If `pieces` fails, the error is stored in `failure`.
fn upload_parts(
    shared: Arc<Shared>,
    pieces: ByteStream,
    failure: Arc<Mutex<Option<CallError>>>,
) -> impl Stream<Item = UploadPart> + Send + 'static {
    stream_parts(pieces).then(move |sent| {
        let shared = Arc::clone(&shared);
        let failure = Arc::clone(&failure);
        async move {
            let part = match sent {
                StreamPart::Piece(piece) => {
                    throttle(&shared, piece.len()).await;
                    upload_part::Part::Piece(piece)
                }
                StreamPart::End => upload_part::Part::End(true),
                StreamPart::Failed(error) => {
                    let reason = error.to_string();
                    *failure.lock() = Some(error);
                    upload_part::Part::Failed(reason)
                }
            };
            UploadPart { part: Some(part) }
        }
    })
}

/// Returns the next piece, or `None` after the end marker.
async fn next_piece(parts: &mut Streaming<DownloadPart>) -> Result<Option<Bytes>, Status> {
    match parts.message().await?.and_then(|part| part.part) {
        Some(download_part::Part::Piece(piece)) => Ok(Some(piece)),
        Some(download_part::Part::End(_)) => Ok(None),
        None => Err(Status::data_loss("the download was cut off")),
    }
}
