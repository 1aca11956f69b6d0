//! Reads both sides of a join from the workers at once.
//!
//! A rule such as a burn rate has many small selectors. If they were read in turn, each would cost a round trip to the
//! slowest worker.

use datafusion::common::Result;
use futures::FutureExt as _;
use futures::future::try_join;
use prometheus::IntCounter;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::exec::collected_rows::CollectedRows;
use crate::exec::operator_context::OperatorContext;

/// Each such join opens one more stream to every worker, and a node may have 128 streams to another.
const CONCURRENT_JOINS_MAX: usize = 32;

/// The permits that all queries of a node share. A join without one reads its sides in turn.
#[derive(Debug)]
pub(crate) struct ConcurrentJoins {
    permits: Semaphore,
    refusals: IntCounter,
}

impl ConcurrentJoins {
    pub(crate) fn new(refusals: IntCounter) -> Self {
        Self { permits: Semaphore::new(CONCURRENT_JOINS_MAX), refusals }
    }

    fn try_acquire(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.try_acquire().inspect_err(|_| self.refusals.inc()).ok()
    }
}

/// Returns the rows of both sides. If both fail, the error is that of the left side, as in Prometheus.
pub(super) async fn collect_sides(call: &OperatorContext) -> Result<(CollectedRows, CollectedRows)> {
    let left = CollectedRows::from_input(call, 0);
    let right = CollectedRows::from_input(call, 1);
    // With many steps, evaluating both sides at once could take much more memory.
    let joins = call.query.concurrent_joins.as_deref().filter(|_| call.grid.n == 1);
    let Some(_permit) = joins.and_then(ConcurrentJoins::try_acquire) else {
        return Ok((left.await?, right.await?));
    };
    let (left, right) = try_join(left, right.map(Ok)).await?;
    Ok((left, right?))
}
