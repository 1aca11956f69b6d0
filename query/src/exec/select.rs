//! Series selection for a leaf, which reads its assigned partitions a few at a time.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::future::join_all;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use pharos_model::schedule::ERAS_MAX;
use pharos_model::{Clock, Matcher, TenantId};

use super::as_classic::ClassicSelection;
use super::condensing::condensing;
use super::context::QueryContext;
use super::inline;
use super::operator_context::OperatorContext;
use super::operator_metrics::Counters;
use super::{raw_request, request_of};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::Grid;
use crate::plan::classic::AsClassic;
use crate::plan::{Op, Scan};
use crate::resolution::widening::Widening;
use crate::source::{
    Estimate, Projection, ReadUnit, ResolutionRead, SelectRequest, Selection, SeriesBatch, partitions_of,
};
use crate::warning::Warning;

/// Maximum number of selections that fetch their first pages at once.
const FETCHED_AHEAD_MAX: usize = 16;
/// Those pages may take this much memory in each execution partition, and one part in so many of the query's limit.
const AHEAD_BYTES_MAX: usize = 32 << 20;
const AHEAD_SHARE: usize = 8;

/// A selection, with the memory reservation for it and for its most recent batch.
pub(super) struct Selected {
    selection: Box<dyn Selection>,
    memory: MemoryReservation,
    read: Counters,
    query: Arc<QueryContext>,
    matchers: Arc<[Matcher]>,
    /// The fetched bytes that the query has counted.
    counted_bytes: u64,
}

/// Selects from the units that are assigned to this execution partition of the leaf.
pub(super) fn selections(
    call: &OperatorContext,
    request: SelectRequest,
) -> Result<BoxStream<'static, Result<Selected>>> {
    let own = own_units(call, &request)?;
    let source = Arc::clone(&call.query.source);
    let task = Arc::clone(&call.task);
    let counters = call.read.clone();
    let clock = Arc::clone(call.query.clock());
    let counters = counters.expect("a leaf counts what it reads");
    let query = Arc::clone(&call.query);
    let span = call.span;
    let widening = match &*call.op {
        Op::Scan(scan) => Widening::for_scan(scan, &call.grid, query.resolution),
        _ => None,
    };
    let classic = match &*call.op {
        Op::Scan(Scan { selector, .. }) | Op::Raw { selector, .. } => AsClassic::from_marked(&selector.matchers),
        _ => None,
    };
    let projection = if classic.is_some() { Projection::ALL } else { call.projection };

    // Whether a query exceeds its limit on fetched bytes must not depend on the rows that earlier queries have left.
    let needs_samples = request.start_timestamps || query.counts_per_step() || source.fetched_bytes_max() < u64::MAX;
    let condensing = condensing(&call.op, &call.grid).filter(|_| !needs_samples);
    let ahead_bytes = AHEAD_BYTES_MAX.min(query.limits.memory_bytes_max / AHEAD_SHARE / call.partitions);
    let planned_epoch = call.share.as_ref().map(|_| query.layout_epoch);

    let selects = futures::stream::try_unfold(own, move |mut left| {
        let source = Arc::clone(&source);
        let request = request.clone();
        let task = Arc::clone(&task);
        let read = counters.clone();
        let clock = Arc::clone(&clock);
        let query = Arc::clone(&query);
        let classic = classic.clone();
        async move {
            if left.is_empty() {
                return Ok(None);
            }

            if planned_epoch.is_some_and(|planned| planned > source.layout_epoch()) {
                source.refresh_layouts().await.map_err(fail)?;
            }

            // A rule over weeks would otherwise select twice at each evaluation.
            let widen = |resolution| widening.and_then(|widening| widening.apply(&request, resolution));
            let known = condensing.map(|_| source.known_resolution(&left, &request)).unwrap_or_default();
            let widened = widen(known);
            let first = widened.as_ref().unwrap_or(&request);
            let mut selections = read.waiting(&*clock, source.select(&left, first, projection)).await.map_err(fail)?;
            // Selecting has brought this worker's layouts up to date. The coordinator did not wait for its own.
            if planned_epoch.is_some_and(|planned| planned < source.layout_epoch()) {
                return Err(fail(QueryError::OutdatedLayout { worker: None }));
            }

            let resolutions = selections.iter().map(|selection| selection.resolution());
            let resolution = resolutions.fold(ResolutionRead::default(), ResolutionRead::and);
            let is_wide_enough = widened.is_some() && resolution.coarsest_ms <= known.coarsest_ms;
            if !is_wide_enough && let Some(wider) = widen(resolution) {
                let units = &left[..selections.len()];
                selections.clear();
                selections = read.waiting(&*clock, source.select(units, &wider, projection)).await.map_err(fail)?;
            }

            left.drain(..selections.len());
            for lost in selections.iter().flat_map(|selection| selection.lost()) {
                query.annotations.warn(Warning::lost_file(lost).in_promql(), span);
            }

            // A selector for one host matches nothing in most partitions.
            selections.retain(|it| it.series_count() > 0 || it.resolution() != ResolutionRead::default());
            if let Some(classic) = classic {
                let convert = |stored| Box::new(ClassicSelection::new(stored, classic.clone())) as Box<dyn Selection>;
                selections = selections.into_iter().map(convert).collect();
            } else if let Some(condensing) = condensing {
                selections.iter_mut().for_each(|selection| selection.condense(condensing));
            }

            if query.fetch_counter.limits_bytes() {
                // Counting bytes reads chunks.
                inline::leave().await;
            }

            let matchers: Arc<[Matcher]> = request.matchers.clone().into();
            let selected =
                |selection| Selected::new(selection, &task, read.clone(), Arc::clone(&query), Arc::clone(&matchers));
            let mut selected: Vec<_> = selections.into_iter().map(selected).collect::<Result<_>>()?;
            if selected.len() > 1 {
                read.waiting(&*clock, fetch_ahead(&mut selected, ahead_bytes)).await?;
            }

            Ok::<_, DataFusionError>(Some((futures::stream::iter(selected).map(Ok), left)))
        }
    });

    Ok(selects.try_flatten().boxed())
}

/// Fetches the first pages of all selections, so that they do not wait for the object store one after another.
async fn fetch_ahead(selected: &mut [Selected], bytes_max: usize) -> Result<()> {
    let each_bytes_max = (bytes_max / selected.len()) as u64;
    for some in selected.chunks_mut(FETCHED_AHEAD_MAX) {
        let fetches: Vec<_> = some.iter_mut().filter_map(|it| it.selection.fetch_ahead(each_bytes_max)).collect();
        if !join_all(fetches).await.is_empty() {
            some.iter_mut().try_for_each(|it| it.account(0))?;
        }
    }
    Ok(())
}

/// Returns the number of threads available to each execution partition that has something to read.
pub(super) fn threads(call: &OperatorContext, request: &SelectRequest) -> Result<usize> {
    let reading = readable(call, request)?.len().min(call.partitions);
    Ok((call.task.session_config().target_partitions() / reading.max(1)).max(1))
}

fn own_units(call: &OperatorContext, request: &SelectRequest) -> Result<Vec<ReadUnit>> {
    if call.share.is_none() {
        // The list shrinks if the tenant is registered during the query, so positions in it are not stable.
        let is_own = |unit: &ReadUnit| usize::from(unit.partition().0) % call.partitions == call.partition;
        return Ok(readable(call, request)?.into_iter().filter(is_own).collect());
    }
    // The partition numbers that a worker reads need not be consecutive, so distribute them by their position in the
    // list.
    Ok(readable(call, request)?.into_iter().skip(call.partition).step_by(call.partitions).collect())
}

/// Returns the units that the leaf as a whole reads, excluding those that cannot match.
fn readable(call: &OperatorContext, request: &SelectRequest) -> Result<Vec<ReadUnit>> {
    let Some(share) = &call.share else { return Ok(partitions_of(&*call.query.source, request).collect()) };
    check_units(&share.units, call.query.source.partitions()).map_err(fail)?;
    // The coordinator has pruned the share. This worker's layouts may be older.
    Ok(share.units.to_vec())
}

/// Fails if a worker was assigned a partition that a source with `count` partitions does not have. The units of later
/// eras are checked when they are read, because the worker may first have to learn of their era.
pub(crate) fn check_units(units: &[ReadUnit], count: usize) -> Result<(), QueryError> {
    let is_unknown = |unit: &&ReadUnit| match unit.era() {
        0 => usize::from(unit.partition().0) >= count,
        era => era >= ERAS_MAX,
    };
    match units.iter().find(is_unknown) {
        Some(unknown) => {
            Err(QueryError::Internal(format!("partition {unknown:?} does not exist: there are {count} partitions")))
        }
        None => Ok(()),
    }
}

/// Returns what a leaf reads at the steps of `grid`.
pub(crate) fn leaf_request(op: &Op, grid: &Grid, tenant: &TenantId) -> SelectRequest {
    match op {
        Op::Scan(scan) => request_of(scan, grid, tenant),
        Op::Raw { selector, range } => raw_request(selector, *range, grid.start_ms, tenant),
        other => unreachable!("{other} is no leaf"),
    }
}

impl Selected {
    fn new(
        selection: Box<dyn Selection>,
        task: &TaskContext,
        read: Counters,
        query: Arc<QueryContext>,
        matchers: Arc<[Matcher]>,
    ) -> Result<Self> {
        query.count_selection(&*selection)?;
        let memory = QueryContext::reserve(task, "scan");
        memory.try_grow(selection.memory_bytes())?;
        read.add_series(0, selection.memory_bytes());
        Ok(Self { selection, memory, read, query, matchers, counted_bytes: 0 })
    }

    /// Returns the number of series that the source reports for the selection.
    pub(super) fn series_count(&self) -> usize {
        self.selection.series_count()
    }

    pub(super) fn resolution(&self) -> ResolutionRead {
        self.selection.resolution()
    }

    pub(super) fn estimate(&self) -> Estimate {
        self.selection.estimate()
    }

    /// Returns the next batch with its own memory reservation, which the caller holds for as long as the batch.
    pub(super) async fn next_batch_with_reservation(
        &mut self,
        call: &OperatorContext,
    ) -> Result<Option<(Box<dyn SeriesBatch>, MemoryReservation)>> {
        let Some(batch) = self.next_batch(&**call.query.clock()).await? else { return Ok(None) };
        let memory = self.memory.split(batch.memory_bytes());
        Ok(Some((batch, memory)))
    }

    pub(super) async fn next_batch(&mut self, clock: &dyn Clock) -> Result<Option<Box<dyn SeriesBatch>>> {
        let batch = self.read.waiting(clock, self.selection.next_batch()).await.map_err(fail)?;
        let batch_bytes = batch.as_ref().map_or(0, |batch| batch.memory_bytes());
        self.read.add_series(batch.as_ref().map_or(0, |batch| batch.len()), batch_bytes);
        self.account(batch_bytes)?;
        Ok(batch)
    }

    /// Charges the query for what has been fetched, and for the memory of the selection and of its current batch.
    fn account(&mut self, batch_bytes: usize) -> Result<()> {
        let before = std::mem::replace(&mut self.counted_bytes, self.selection.fetched_bytes());
        self.query.count_fetched(self.counted_bytes - before, &self.matchers)?;
        self.memory.try_resize(self.selection.memory_bytes() + batch_bytes)
    }
}
