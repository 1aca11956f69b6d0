//! Channels to remote workers over any byte transport.
//!
//! One `Request` opens each stream from a worker to the coordinator. A *run* stream carries the batches of a fragment in
//! Arrow's IPC stream format, split into compressed frames. A *scan* stream carries the rows of a SQL table, and a
//! *bundle* stream those of several small fragments.
//!
//! A transport delivers the bytes in order. It may split and merge chunks, and may omit empty ones.
//!
//! An error ends a stream. A truncated stream cannot be mistaken for a complete result: see [`super::trailer`].

mod bundles;
mod message;
#[cfg(test)]
mod released_tests;
mod table;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::common::Result;
use futures::StreamExt;

use self::message::Request;
pub(crate) use self::table::scan_on_worker;
use super::bundle::{Bundle, BundleResponse};
use super::channel::{Channels, FragmentBatches, PlannedFragment};
use super::transport::{ByteStream, Transport, transport_error};
use super::worker::Worker;
use crate::batch::frames::{self, Framing};
use crate::error::{QueryError, Shed};
use crate::exec::QueryContext;
use crate::placement::WorkerId;
use crate::priority::Priority;
use crate::wire::WireFormat;

/// Channels to the workers that a transport can reach.
#[derive(Clone, Debug)]
pub struct Remote(pub Arc<dyn Transport>);

#[async_trait]
impl Channels for Remote {
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> Result<FragmentBatches> {
        let priority = QueryContext::of(&fragment.task)?.priority;
        let request = Request::Run(fragment.into_request()?);
        let pieces = self.0.stream(worker, priority, request.to_bytes()).await.map_err(transport_error)?;
        Ok(frames::read(pieces, Framing::Compressed).boxed())
    }

    async fn run_bundle(&self, worker: &WorkerId, priority: Priority, bundle: Bundle) -> Result<BundleResponse> {
        let pieces =
            self.0.stream(worker, priority, Request::Bundle(bundle).to_bytes()).await.map_err(transport_error)?;
        bundles::read(pieces).await
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        self.0.call(worker, request).await.map_err(transport_error)
    }

    fn transport(&self) -> Option<Arc<dyn Transport>> {
        Some(Arc::clone(&self.0))
    }
}

impl Worker {
    /// Handles a streaming request that a [`Transport`] has delivered. Dropping the returned stream cancels the
    /// request.
    pub async fn serve(&self, request: &[u8]) -> Result<ByteStream, String> {
        self.start(Request::from_bytes(request).map_err(|error| error.to_string())?).await
    }

    /// Like [`Self::serve`], for a request that is not of a rule. Scans of SQL tables are always served.
    pub async fn serve_unless_overloaded(&self, request: &[u8]) -> Result<ByteStream, String> {
        let request = Request::from_bytes(request).map_err(|error| error.to_string())?;
        let read = match request {
            Request::Run(ref run) => run.read,
            Request::Bundle(bundle) => {
                return bundles::write(self.run_bundle(bundle, Some(&self.throttle)).await).await;
            }
            Request::Scan(_) => return self.start(request).await,
        };
        let running = self.throttle.admit(read).ok_or_else(|| QueryError::Overloaded(Shed::OnWorker).to_string())?;
        Ok(self.start(request).await?.map(move |piece| (piece, &running).0).boxed())
    }

    async fn start(&self, request: Request) -> Result<ByteStream, String> {
        let served = match request {
            Request::Run(request) => {
                self.run(&request).map(|batches| frames::write(batches, Framing::Compressed).boxed())
            }
            Request::Bundle(bundle) => return bundles::write(self.run_bundle(bundle, None).await).await,
            Request::Scan(request) => self.scan_table(request),
        };
        served.map_err(|error| error.to_string())
    }
}
