//! The coordinator's part in a broadcast join: it decides to use one, and evaluates its "one" side.
//!
//! As with time slices, a query uses them only once it has proved too large, so other queries pay nothing.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};

use super::run::QueryRun;
use super::task::on_task;
use crate::batch::frames::{self, Framing};
use crate::batch::{RowBatch, RowBuffer};
use crate::distributed::can_broadcast;
use crate::error::{QueryError, fail};
use crate::exec::QueryContext;
use crate::exec::logical::QueryNode;
use crate::plan::{Op, Query};

/// Maximum compressed size of the rows that one fragment carries. A request to another node may have 8 MiB.
const BROADCAST_BYTES_MAX: usize = 7 << 20;

/// Returns whether broadcast joins would change how a query runs.
pub(super) fn may_gain_from_broadcasts(query: &Query, context: &QueryContext) -> bool {
    let plan = match query {
        Query::Rows(plan) | Query::Subquery { inner: plan, .. } => plan,
        Query::Raw { .. } | Query::Text(_) => return false,
    };
    context.snapshot.is_some() && can_broadcast(plan)
}

impl QueryRun<'_> {
    /// Evaluates the "one" side of a join and returns its encoded rows. `carried_bytes` is the size of those that other
    /// joins have added to the same fragment.
    pub(super) async fn rows_to_broadcast(
        &self,
        one: &LogicalPlan,
        carried_bytes: usize,
        context: &Arc<QueryContext>,
    ) -> Result<Bytes> {
        let physical = self.engine.session.physical(one, context).await?;
        let rows = self.rows(&physical, context).await.map_err(fail)?;
        context.release_samples(rows.points());

        let encoding = encode(rows, physical.schema(), BROADCAST_BYTES_MAX - carried_bytes);
        let Some(encoded) = on_task(self.engine.threads_of(self.registered), encoding).await.map_err(fail)? else {
            self.engine.metrics.oversized_broadcasts.inc();
            return Err(fail(QueryError::MemoryLimit { limit_bytes: context.limits.memory_bytes_max }));
        };

        // The request to each worker has its own copy.
        let workers = context.snapshot.as_ref().map_or(0, |snapshot| snapshot.shares().len());
        let memory = context.reserve_result();
        memory.try_grow(encoded.len() * (1 + workers))?;

        self.engine.metrics.broadcast_joins.inc();
        Ok(Bytes::from_owner(ChargedRows { encoded, _memory: memory }))
    }
}

/// Encoded rows that are charged to the query only while a plan carries them, because each time slice has its own.
struct ChargedRows {
    encoded: Bytes,
    _memory: MemoryReservation,
}

impl AsRef<[u8]> for ChargedRows {
    fn as_ref(&self) -> &[u8] {
        &self.encoded
    }
}

/// Returns the size of the rows that the operators from a plan's root to its first leaf carry.
pub(super) fn carried_bytes(plan: &LogicalPlan) -> usize {
    let node = QueryNode::of(plan).expect("a bound plan is made of our nodes");
    let below = node.inputs.first().map_or(0, carried_bytes);
    match &*node.op {
        Op::BroadcastMatch { one, .. } => one.len() + below,
        _ => below,
    }
}

/// Returns `None` if the rows take more than `bytes_max`.
async fn encode(mut rows: RowBuffer, schema: SchemaRef, bytes_max: usize) -> Result<Option<Bytes>, QueryError> {
    let batches = std::iter::from_fn(move || rows.pop());
    let records = stream::iter(batches.map(RowBatch::into_record).map(Ok::<_, DataFusionError>));
    let records = Box::pin(RecordBatchStreamAdapter::new(schema, records));
    let mut pieces = frames::write(records, Framing::Compressed).boxed();

    let mut encoded = Vec::new();
    while let Some(piece) = pieces.try_next().await.map_err(QueryError::Internal)? {
        if encoded.len() + piece.len() > bytes_max {
            return Ok(None);
        }
        encoded.extend_from_slice(&piece);
        tokio::task::consume_budget().await;
    }
    Ok(Some(encoded.into()))
}
