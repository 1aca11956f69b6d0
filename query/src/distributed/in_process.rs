//! Channels to workers in this process, optionally combined with a transport to remote workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::common::Result;
use futures::StreamExt;

use super::bundle::{Bundle, BundleResponse};
use super::channel::{Channels, FragmentBatches, PlannedFragment};
use super::transport::Transport;
use super::worker::Worker;
use crate::error::QueryError;
use crate::error::fail;
use crate::placement::WorkerId;
use crate::priority::Priority;

/// The workers in this process: the node's own worker, or those of a test.
#[derive(Clone, Debug, Default)]
pub struct InProcess {
    workers: BTreeMap<WorkerId, Worker>,
}

impl InProcess {
    pub fn new(workers: impl IntoIterator<Item = (WorkerId, Worker)>) -> Self {
        Self { workers: workers.into_iter().collect() }
    }

    fn worker(&self, worker: &WorkerId) -> Result<&Worker> {
        let unknown = || fail(QueryError::Internal("no such worker in this process".into()));
        self.workers.get(worker).ok_or_else(unknown)
    }
}

#[async_trait]
impl Channels for InProcess {
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> Result<FragmentBatches> {
        // The plan is serialized as if it were sent, so that it behaves the same as on a remote worker.
        Ok(self.worker(worker)?.run(&fragment.into_request()?)?.boxed())
    }

    async fn run_bundle(&self, worker: &WorkerId, _: Priority, bundle: Bundle) -> Result<BundleResponse> {
        Ok(self.worker(worker)?.run_bundle(bundle, None).await)
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        Ok(self.worker(worker)?.respond(&request).await)
    }
}

/// Channels that reach local workers directly and all other workers through a transport.
#[derive(Clone, Debug)]
pub struct LocalAndRemote {
    pub near: InProcess,
    pub far: Arc<dyn Channels>,
}

impl LocalAndRemote {
    fn to(&self, worker: &WorkerId) -> &dyn Channels {
        if self.near.workers.contains_key(worker) { &self.near } else { &*self.far }
    }
}

#[async_trait]
impl Channels for LocalAndRemote {
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> Result<FragmentBatches> {
        self.to(worker).run(worker, fragment).await
    }

    async fn run_bundle(&self, worker: &WorkerId, priority: Priority, bundle: Bundle) -> Result<BundleResponse> {
        self.to(worker).run_bundle(worker, priority, bundle).await
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        self.to(worker).call(worker, request).await
    }

    fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.far.transport()
    }
}
