//! The gRPC adapter for the [`Service`](crate::peers::Service): opens exchanges and serves uploads and downloads.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt};
use pharos_model::NodeId;
use tonic::{Request, Response, Status, Streaming};

use super::ServerState;
use super::caller::AuthenticatedCaller;
use super::exchange::Exchange;
use crate::byte_stream::{StreamPart, stream_parts};
use crate::metrics::GaugeGuard;
use crate::peer_record::TransferPermit;
use crate::peers::{ByteStream, CallError, Method};
use crate::status::{invalid_argument, rejected, resource_exhausted, status_text};
use crate::wire::peer_server::Peer;
use crate::wire::{
    DownloadPart, DownloadQuestion, Frame, Opening, UploadAnswer, UploadPart, download_part, upload_part,
};

pub(super) struct PeerHandler {
    pub(super) state: Arc<ServerState>,
}

/// Held while a transfer is served: one of the caller's transfer permits, and a count in the transfers gauge.
type TransferSlot = (TransferPermit, GaugeGuard);

impl PeerHandler {
    fn slot(&self, from: &AuthenticatedCaller) -> Result<TransferSlot, Status> {
        let shared = &self.state.shared;
        let max = shared.options.transfers_max;
        let serving = from.record.begin_transfer(max).ok_or_else(|| {
            shared.metrics.rejected.with_label_values(&["busy"]).inc();
            resource_exhausted(format!(
                "too many transfers from this caller at once: the limit is {max} uploads and downloads"
            ))
        })?;
        Ok((serving, GaugeGuard::new(&shared.metrics.transfers_in)))
    }
}

#[tonic::async_trait]
impl Peer for PeerHandler {
    type ExchangeStream = Exchange;
    type DownloadStream = BoxStream<'static, Result<DownloadPart, Status>>;

    async fn exchange(&self, request: Request<Streaming<Frame>>) -> Result<Response<Exchange>, Status> {
        let from = caller(&request);
        Ok(Response::new(Exchange::new(&self.state, from, request.into_inner())))
    }

    async fn upload(&self, request: Request<Streaming<UploadPart>>) -> Result<Response<UploadAnswer>, Status> {
        let from = caller(&request);
        let _slot = self.slot(&from)?;
        let mut parts = request.into_inner();
        let Some(UploadPart { part: Some(upload_part::Part::Opening(Opening { method, header })) }) =
            parts.message().await?
        else {
            return Err(invalid_argument("an upload must start with an opening message"));
        };
        let pieces = received(from.node, parts).boxed();
        let response = self.state.service.upload(from.node, self::method(method)?, header, pieces).await;
        response.map(|body| Response::new(UploadAnswer { body })).map_err(|error| rejected(&error))
    }

    async fn download(&self, request: Request<DownloadQuestion>) -> Result<Response<Self::DownloadStream>, Status> {
        let from = caller(&request);
        let slot = self.slot(&from)?;
        let DownloadQuestion { method, header } = request.into_inner();
        let pieces = self.state.service.download(from.node, self::method(method)?, header).await;
        let pieces = pieces.map_err(|error| rejected(&error))?;
        Ok(Response::new(download_parts(pieces, slot).boxed()))
    }
}

/// Returns the authenticated caller. Requests without one never reach this handler.
fn caller<T>(request: &Request<T>) -> AuthenticatedCaller {
    request.extensions().get::<AuthenticatedCaller>().expect("requests that are let in say from whom they are").clone()
}

pub(super) fn method(number: u32) -> Result<Method, Status> {
    u16::try_from(number).map(Method).map_err(|_| invalid_argument("method numbers are below 65536"))
}

/// Returns the pieces of an upload. The stream ends with an error unless the end marker arrives.
fn received(
    from: NodeId,
    parts: Streaming<UploadPart>,
) -> impl Stream<Item = Result<Bytes, CallError>> + Send + 'static {
    unfold(Some(parts), move |parts| async move {
        let mut parts: Streaming<UploadPart> = parts?;
        let error = match parts.message().await {
            Ok(Some(UploadPart { part: Some(part) })) => match part {
                upload_part::Part::Piece(piece) => return Some((Ok(piece), Some(parts))),
                upload_part::Part::End(_) => return None,
                upload_part::Part::Failed(reason) => CallError::Rejected { reason },
                upload_part::Part::Opening(_) => {
                    CallError::Rejected { reason: "an upload must have only one opening message".to_owned() }
                }
            },
            Ok(_) => CallError::NoResponse { node: from, reason: "the upload was cut off".to_owned() },
            Err(status) => CallError::NoResponse { node: from, reason: status_text(&status) },
        };
        Some((Err(error), None))
    })
}

/// Converts `pieces` to download messages. `slot` is held until the last one is sent.
fn download_parts(
    pieces: ByteStream,
    slot: TransferSlot,
) -> impl Stream<Item = Result<DownloadPart, Status>> + Send + 'static {
    stream_parts(pieces).map(move |sent| {
        let _held = &slot;
        let part = match sent {
            StreamPart::Piece(piece) => download_part::Part::Piece(piece),
            StreamPart::End => download_part::Part::End(true),
            StreamPart::Failed(error) => return Err(rejected(&error)),
        };
        Ok(DownloadPart { part: Some(part) })
    })
}
