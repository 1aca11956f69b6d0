//! The messages generated from `proto/peer.proto`.

use bytes::Bytes;
use prost::Message;
use tonic::metadata::{MetadataMap, MetadataValue};

pub(super) use peer::frame::Kind;
pub(super) use peer::*;

/// The metadata key under which a request carries its encoded [`Caller`].
const CALLER_KEY: &str = "pharos-caller-bin";
/// The path of the stream that carries calls. The generated code has no constant for it.
pub(super) const EXCHANGE_PATH: &str = "/pharos.peer.v1.Peer/Exchange";

#[allow(
    unreachable_pub,
    missing_debug_implementations,
    unused_qualifications,
    clippy::all,
    reason = "generated, and seen from here only"
)]
mod peer {
    tonic::include_proto!("pharos.peer.v1");
}

impl Frame {
    pub(super) fn new(kind: Kind, id: u64, body: Bytes) -> Self {
        Self { kind: kind.into(), id, method: 0, body }
    }
}

pub(super) fn put_caller(caller: &Caller, metadata: &mut MetadataMap) {
    metadata.insert_bin(CALLER_KEY, MetadataValue::from_bytes(&caller.encode_to_vec()));
}

pub(super) fn take_caller(metadata: &MetadataMap) -> Option<Caller> {
    let bytes = metadata.get_bin(CALLER_KEY)?.to_bytes().ok()?;
    Caller::decode(bytes).ok()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::{Ready, ready};
    use std::task::{Context, Poll};

    use tonic::body::Body;

    use super::*;

    /// Rejects each request, with its path as the message.
    struct EchoPath;

    impl tonic::codegen::Service<http::Request<Body>> for EchoPath {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = Ready<Result<Self::Response, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: http::Request<Body>) -> Self::Future {
            ready(Ok(tonic::Status::unimplemented(request.uri().path()).into_http()))
        }
    }

    #[tokio::test]
    async fn the_generated_client_opens_the_exchange_at_its_path() {
        let status = peer_client::PeerClient::new(EchoPath).exchange(futures::stream::empty()).await.unwrap_err();
        assert_eq!(status.message(), EXCHANGE_PATH);
    }
}
