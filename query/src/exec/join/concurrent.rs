//! Reads both sides of a join from the workers at once.
//!
//! A rule such as a burn rate has many small selectors. If they were read in turn, each would cost a round trip to the
//! slowest worker.

use datafusion::common::Result;
use futures::FutureExt as _;
use futures::future::try_join;

use crate::exec::collected_rows::CollectedRows;
use crate::exec::concurrent_joins::ConcurrentJoins;
use crate::exec::operator_context::OperatorContext;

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
