//! The interface to remote stores (`remote_read`), whose series queries see in addition to those of the source.

use std::fmt;
use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryReservation;
use futures::future::BoxFuture;
use pharos_model::{Matcher, TenantId, TimeRange};

use crate::error::QueryError;
use crate::value::Series;
use crate::warning::Warning;

/// The matchers and time range that a query reads for a selector.
#[derive(Clone, Debug, PartialEq)]
pub struct RemoteSelector {
    /// The matchers as written in the query.
    pub matchers: Vec<Matcher>,
    pub range: TimeRange,
}

/// The series returned by the remote stores.
#[derive(Clone, Debug, Default)]
pub struct RemoteSeries {
    /// For each selector, the series of each store, in order of store preference. Samples may be unsorted, and a series
    /// may appear more than once.
    pub series: Vec<Vec<Vec<Series>>>,
    /// Warnings about stores that failed to respond. None of their data is in `series`.
    pub warnings: Vec<Warning>,
    /// The first of these warnings that is about a store with recent samples, as opposed to one with only history.
    pub missing_recent: Option<String>,
}

impl RemoteSeries {
    /// Returns no series for each of `selectors` selectors.
    pub fn none(selectors: usize) -> Self {
        Self { series: vec![Vec::new(); selectors], ..Self::default() }
    }
}

/// A client for the remote stores. The node that received the query asks each store once per selector.
pub trait RemoteStores: fmt::Debug + Send + Sync {
    /// Returns whether no stores are configured, so that the query can skip preparing remote reads.
    fn is_empty(&self) -> bool;
    /// Reads the selectors from all stores. `read_path` comes from [`crate::QueryOptions`].
    fn read<'a>(
        &'a self,
        tenant: &'a TenantId,
        read_path: &'a str,
        selectors: &'a [RemoteSelector],
        memory: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<RemoteSeries, QueryError>>;
}

/// A reservation that charges the data from remote stores to the query's memory.
#[derive(Clone, Debug)]
pub struct RemoteMemory {
    reservation: Arc<MemoryReservation>,
    limit_bytes: usize,
}

impl RemoteMemory {
    pub(crate) fn new(reservation: MemoryReservation, limit_bytes: usize) -> Self {
        Self { reservation: Arc::new(reservation), limit_bytes }
    }

    pub fn try_grow(&self, bytes: usize) -> Result<(), QueryError> {
        let grown = self.reservation.try_grow(bytes);
        grown.map_err(|error| QueryError::from_datafusion(&error, self.limit_bytes))
    }

    pub fn shrink(&self, bytes: usize) {
        self.reservation.shrink(bytes);
    }
}
