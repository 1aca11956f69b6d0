//! Rows shared by several consumers within a plan. They are evaluated once, on demand, and buffered until all consumers
//! have read them.
//!
//! No consumer waits for another. A consumer that needs a new batch drives the evaluation itself, so consumers can be
//! read in any order, including one after another.
//!
//! The backlog of the slowest consumer counts against the query's memory and sample limits, and may use an
//! [eighth](BACKLOG_SHARE) of each. If it grows beyond that, consumers that have not started are detached and evaluate
//! the subexpression on their own. A large result that one consumer streams therefore costs time rather than memory.
//!
//! Each consumer has its own plan of the subexpression, and two plans can differ in their number of partitions, because
//! that follows what the source knew at the moment. A consumer that divides the rows in another way evaluates on its own.
//!
//! Statistics count each occurrence in the query text, not each actual evaluation. See [`super::context::counting`].

mod shared_buffer;

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::common::{Result, internal_datafusion_err};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures::{StreamExt, TryStreamExt};
use hashbrown::HashMap;
use parking_lot::Mutex;

use self::shared_buffer::{BufferLimit, SharedBuffer};
use super::RowStream;
use super::context::counting;
use super::input::rows;
use super::operator_context::OperatorContext;
use crate::batch::RowBatch;
use crate::plan::{Op, SharedPlan};

/// The backlog may use the query's memory and sample limits divided by this number.
const BACKLOG_SHARE: usize = 8;

/// The state shared by the consumers of one [`Op::Share`].
pub(crate) struct SharedRows {
    consumers: usize,
    /// The input plan of the first consumer to request rows. The other consumers' inputs are not evaluated.
    evaluated: OnceLock<Arc<dyn ExecutionPlan>>,
    partitions: Mutex<HashMap<usize, Arc<Partition>>>,
}

struct Partition {
    /// The input stream, which is `None` before the first batch is requested and after the last. It is locked while a
    /// batch is produced.
    source: tokio::sync::Mutex<Option<RowStream>>,
    backlog: Mutex<SharedBuffer>,
}

impl SharedRows {
    pub(super) fn new(share: &SharedPlan) -> Self {
        Self { consumers: share.consumers as usize, evaluated: OnceLock::new(), partitions: Mutex::default() }
    }

    fn partition(&self, call: &OperatorContext) -> Arc<Partition> {
        let limits = &call.query.limits;
        let most = BufferLimit {
            bytes: limits.memory_bytes_max / BACKLOG_SHARE / call.partitions,
            points: limits.samples_max / (BACKLOG_SHARE * call.partitions) as u64,
        };
        let new = || Partition {
            source: tokio::sync::Mutex::default(),
            backlog: Mutex::new(SharedBuffer::new(self.consumers, most, call)),
        };
        Arc::clone(self.partitions.lock().entry(call.partition).or_insert_with(|| Arc::new(new())))
    }
}

impl fmt::Debug for SharedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedRows").field("consumers", &self.consumers).finish_non_exhaustive()
    }
}

pub(super) fn run(call: OperatorContext, shared: Option<Arc<SharedRows>>) -> Result<RowStream> {
    let read = async move {
        let Op::Share(share) = *call.op else { unreachable!("planned as a share") };
        // The shared state is missing only in a deserialized plan. That is a bug, because plans sent to workers contain
        // no shared subplans.
        let shared = shared.ok_or_else(|| internal_datafusion_err!("a share node has no shared state"))?;
        let plan = Arc::clone(shared.evaluated.get_or_init(|| Arc::clone(call.input_plan(0))));
        let is_divided_alike = plan.output_partitioning().partition_count() == call.partitions;
        let partition = is_divided_alike.then(|| shared.partition(&call));
        let Some(partition) = partition.filter(|it| it.backlog.lock().begin(share.consumer as usize)) else {
            // Count no samples here, because the shared evaluation already counts them for this consumer.
            return rows(call.input_plan(0), call.partition, &counting(&call.task, 0), &call.query);
        };

        let reader = Reader { call, share, plan, partition };
        let batches = futures::stream::try_unfold(reader, |reader| async move {
            Ok(reader.next().await?.map(|batch| (batch, reader)))
        });
        Ok(batches.boxed())
    };
    Ok(futures::stream::once(read).try_flatten().boxed())
}

/// A consumer that is reading shared rows.
struct Reader {
    call: OperatorContext,
    share: SharedPlan,
    /// The plan that is evaluated for all consumers.
    plan: Arc<dyn ExecutionPlan>,
    partition: Arc<Partition>,
}

impl Reader {
    async fn next(&self) -> Result<Option<RowBatch>> {
        let consumer = self.share.consumer as usize;
        loop {
            if let Some(next) = self.partition.backlog.lock().next(consumer) {
                return next;
            }

            let mut source = self.partition.source.lock().await;
            // Another consumer may have produced the next batch while this one waited for the lock.
            if self.partition.backlog.lock().has_next(consumer) {
                continue;
            }

            let stream = match &mut *source {
                Some(stream) => stream,
                None => source.insert(self.evaluate()?),
            };
            let made = stream.try_next().await;
            if !matches!(made, Ok(Some(_))) {
                *source = None;
            }
            self.partition.backlog.lock().push(made);
        }
    }

    fn evaluate(&self) -> Result<RowStream> {
        rows(&self.plan, self.call.partition, &counting(&self.call.task, self.share.written), &self.call.query)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.partition.backlog.lock().leave(self.share.consumer as usize);
    }
}
