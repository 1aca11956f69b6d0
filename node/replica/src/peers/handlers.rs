//! Dispatches the requests of other nodes to the handlers that the subsystems have registered.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use pharos_model::NodeId;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};

use super::method::PeerMethod;
use super::pieces::{join_up_to, to_stream};
use super::request::kind::{Call, CallOrUpload, Download, Upload};
use super::request::{Message, PeerRequest, rejected};

/// The handlers of a node. They exist before the node is open, and a request is rejected until its subsystem has started
/// and registered a handler. A later handler for the same request replaces the earlier one.
///
/// Each request gets its own clone of the handler's `state`.
#[derive(Debug, Default)]
pub struct Handlers {
    calls: Table<Bytes, Bytes>,
    uploads: Table<(Bytes, ByteStream), Bytes>,
    downloads: Table<Bytes, ByteStream>,
}

impl Handlers {
    pub fn serve_call<S, R, F>(&self, state: &S, respond: impl Fn(S, R) -> F + Copy + Send + Sync + 'static)
    where
        S: Clone + Send + Sync + 'static,
        R: PeerRequest<Kind = Call>,
        F: Future<Output = Result<R::Response, CallError>> + Send + 'static,
    {
        self.calls.insert(R::METHOD, state, move |state, _, body| async move {
            Ok(respond(state, R::from_bytes(body)?).await?.to_bytes())
        });
    }

    /// Serves a request of at most `bytes_max` bytes. `respond` also gets its sender.
    pub fn serve_call_or_upload<S, R, F>(
        &self,
        bytes_max: usize,
        state: &S,
        respond: impl Fn(S, NodeId, R) -> F + Copy + Send + Sync + 'static,
    ) where
        S: Clone + Send + Sync + 'static,
        R: PeerRequest<Kind = CallOrUpload>,
        F: Future<Output = Result<R::Response, CallError>> + Send + 'static,
    {
        let call = move |state: S, from: NodeId, body: Bytes| async move {
            Ok(respond(state, from, R::from_bytes(body)?).await?.to_bytes())
        };
        self.calls.insert(R::METHOD, state, call);
        self.uploads.insert(R::METHOD, state, move |state, from, (_, pieces)| async move {
            call(state, from, join_up_to(pieces, bytes_max).await?).await
        });
    }

    /// Serves an upload whose body has at most `bytes_max` bytes.
    pub fn serve_upload<S, R, F>(
        &self,
        bytes_max: usize,
        state: &S,
        respond: impl Fn(S, R, Bytes) -> F + Copy + Send + Sync + 'static,
    ) where
        S: Clone + Send + Sync + 'static,
        R: PeerRequest<Kind = Upload>,
        F: Future<Output = Result<R::Response, CallError>> + Send + 'static,
    {
        self.uploads.insert(R::METHOD, state, move |state, _, (header, pieces)| async move {
            let request = R::from_bytes(header)?;
            Ok(respond(state, request, join_up_to(pieces, bytes_max).await?).await?.to_bytes())
        });
    }

    pub fn serve_download<S, R, F>(&self, state: &S, respond: impl Fn(S, R) -> F + Copy + Send + Sync + 'static)
    where
        S: Clone + Send + Sync + 'static,
        R: PeerRequest<Kind = Download>,
        F: Future<Output = Result<R::Response, CallError>> + Send + 'static,
    {
        self.serve_stream(state, move |state, request: R| async move {
            Ok(to_stream(respond(state, request).await?.to_bytes()))
        });
    }

    /// Serves a download whose handler produces the pieces itself, because it streams them or accounts for their memory.
    pub fn serve_stream<S, R, F>(&self, state: &S, respond: impl Fn(S, R) -> F + Copy + Send + Sync + 'static)
    where
        S: Clone + Send + Sync + 'static,
        R: PeerRequest<Kind = Download>,
        F: Future<Output = Result<ByteStream, CallError>> + Send + 'static,
    {
        self.downloads.insert(R::METHOD, state, move |state, _, header| async move {
            respond(state, R::from_bytes(header)?).await
        });
    }

    /// Drops all handlers. They refer to the node that owns them, which could otherwise never be freed.
    pub fn clear(&self) {
        self.calls.0.write().clear();
        self.uploads.0.write().clear();
        self.downloads.0.write().clear();
    }
}

#[async_trait]
impl Service for Handlers {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        self.calls.get(method)?(from, body).await
    }

    async fn upload(&self, from: NodeId, method: Method, header: Bytes, body: ByteStream) -> Result<Bytes, CallError> {
        self.uploads.get(method)?(from, (header, body)).await
    }

    async fn download(&self, from: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        self.downloads.get(method)?(from, header).await
    }
}

type Handler<In, Out> = Arc<dyn Fn(NodeId, In) -> BoxFuture<'static, Result<Out, CallError>> + Send + Sync>;

struct Table<In, Out>(RwLock<HashMap<Method, Handler<In, Out>>>);

impl<In: 'static, Out: 'static> Table<In, Out> {
    fn insert<S, F>(&self, method: PeerMethod, state: &S, respond: impl Fn(S, NodeId, In) -> F + Send + Sync + 'static)
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<Out, CallError>> + Send + 'static,
    {
        let state = state.clone();
        let handler: Handler<In, Out> = Arc::new(move |from, input| Box::pin(respond(state.clone(), from, input)));
        self.0.write().insert(method.number(), handler);
    }

    fn get(&self, method: Method) -> Result<Handler<In, Out>, CallError> {
        self.0.read().get(&method).cloned().ok_or_else(|| {
            if PeerMethod::ALL.iter().any(|known| known.number() == method) {
                rejected("it is starting")
            } else {
                rejected(format!("method {:#x} is not known to this version", method.0))
            }
        })
    }
}

impl<In, Out> Default for Table<In, Out> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<In, Out> fmt::Debug for Table<In, Out> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.read().keys()).finish()
    }
}
