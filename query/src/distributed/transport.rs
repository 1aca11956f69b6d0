//! The interface to the connections between nodes.

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::common::DataFusionError;
use futures::stream::BoxStream;

use crate::error::{QueryError, fail};
use crate::placement::WorkerId;
use crate::priority::Priority;

/// A stream of byte chunks. An error gives the reason why the stream ended.
pub type ByteStream = BoxStream<'static, Result<Bytes, String>>;

/// A byte transport to workers, implemented by a node's connections to its peers. Errors are human-readable strings.
#[async_trait]
pub trait Transport: fmt::Debug + Send + Sync {
    /// Sends a request to [`super::Worker::respond`] and returns the response.
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String>;
    /// Sends a request to [`super::Worker::serve`] and returns the response chunks in order. Dropping the stream also drops it
    /// on the worker.
    async fn stream(&self, worker: &WorkerId, priority: Priority, request: Vec<u8>) -> Result<ByteStream, String>;
}

pub(super) fn transport_error(reason: String) -> DataFusionError {
    fail(QueryError::Internal(reason))
}
