//! The scan operator, which reads series and immediately evaluates each on the grid. It computes either the newest
//! sample at each step or a fused range function.
//!
//! Each output partition reads several of the source's partitions in sequence. A series belongs to exactly one of them,
//! so no row appears twice. If there are more threads than partitions to read, a large selection is split across
//! threads ([`parallel`]).

mod evaluate;
mod parallel;
mod request;

use datafusion::common::{DataFusionError, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use self::evaluate::Evaluator;
pub use self::request::request_of;
use super::operator_context::OperatorContext;
use super::select::{Selected, selections, threads};
use super::{RowStream, inline};
use crate::batch::RowBatch;
use crate::plan::Op;
use crate::resolution::downsampling;
use crate::source::SeriesBatch;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    let batches = async move {
        let scanner = Scanner::new(call).await?;
        Ok::<_, DataFusionError>(futures::stream::try_unfold(scanner, |mut scanner| async move {
            Ok(scanner.next_batch().await?.map(|batch| (batch, scanner)))
        }))
    };
    Ok(futures::stream::once(batches).try_flatten().boxed())
}

struct Scanner {
    call: OperatorContext,
    /// The selections from the source partitions that are assigned to this output partition.
    selections: BoxStream<'static, Result<Selected>>,
    selected: Option<Selected>,
    /// Series that were read from the source but not evaluated yet.
    pending: Option<(Box<dyn SeriesBatch>, usize)>,
    evaluator: Evaluator,
    /// The number of threads per selection.
    threads: usize,
    /// The rows of a selection that is being evaluated on several threads.
    parallel_rows: Option<RowStream>,
    /// Whether the scan can be evaluated on downsampled samples.
    may_downsample: bool,
}

impl Scanner {
    async fn new(call: OperatorContext) -> Result<Self> {
        let Op::Scan(scan) = &*call.op else { unreachable!("planned as a scan") };
        let mut request = request_of(scan, &call.grid, &call.query.tenant);
        request.start_timestamps &= call.query.use_start_timestamps;
        request.downsampling = downsampling(scan, &call.grid, call.query.resolution, request.start_timestamps);
        Ok(Self {
            evaluator: Evaluator::new(&call).await?,
            threads: threads(&call, &request)?,
            may_downsample: request.downsampling.is_some(),
            selections: selections(&call, request)?,
            selected: None,
            pending: None,
            parallel_rows: None,
            call,
        })
    }

    /// Returns the next non-empty batch.
    async fn next_batch(&mut self) -> Result<Option<RowBatch>> {
        loop {
            // Emit the rows of earlier selections first.
            if self.evaluator.is_full() || self.parallel_rows.is_some() && !self.evaluator.is_empty() {
                return self.evaluator.finish().map(Some);
            }

            if let Some(rows) = &mut self.parallel_rows {
                match rows.try_next().await? {
                    Some(batch) => return Ok(Some(batch)),
                    None => self.parallel_rows = None,
                }
            }

            if let Some((series, first)) = self.pending.take() {
                let stopped = self.evaluator.evaluate(&*series, first..series.len())?;
                self.pending = (stopped < series.len()).then_some((series, stopped));
                if self.pending.is_some() && !self.evaluator.is_full() {
                    inline::leave().await;
                }
                continue;
            }

            self.call.query.checkpoint().await?;
            if let Some(selected) = &mut self.selected {
                match selected.next_batch(&**self.call.query.clock()).await? {
                    Some(series) => self.pending = Some((series, 0)),
                    None => self.selected = None,
                }
                continue;
            }

            match self.selections.next().await {
                Some(selected) => {
                    let selected = selected?;
                    self.call.record_resolution(selected.resolution(), self.may_downsample);
                    self.begin(selected).await?;
                }
                None if self.evaluator.is_empty() => return Ok(None),
                None => return self.evaluator.finish().map(Some),
            }
        }
    }

    async fn begin(&mut self, mut selected: Selected) -> Result<()> {
        if self.threads == 1 || !parallel::should_parallelize(&mut selected).await {
            self.selected = Some(selected);
            return Ok(());
        }
        let mut evaluators = Vec::with_capacity(self.threads);
        for _ in 0..self.threads {
            evaluators.push(Evaluator::new(&self.call).await?);
        }
        self.parallel_rows = Some(parallel::rows(selected, evaluators, &self.call));
        Ok(())
    }
}
