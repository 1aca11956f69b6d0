//! The set operators `and`, `or` and `unless`, implemented as bitmap operations within each match group.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryReservation;
use futures::{StreamExt, TryStreamExt};

use super::RowStream;
use super::collected_rows::CollectedRows;
use super::context::QueryContext;
use super::input::{BatchWriter, batches, once};
use super::keys::StepsByKey;
use super::merge::RowMerger;
use super::operator_context::OperatorContext;
use crate::batch::{Row, RowBatch};
use crate::plan::{Grouping, Op, SetOp};

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    let Op::Set { op, .. } = &*call.op else { unreachable!("planned as a set operator") };
    Ok(match op {
        SetOp::And => filtered(call, |left, right| left & right),
        SetOp::Unless => filtered(call, |left, right| left & !right),
        SetOp::Or => once(async move { or(&call).await }),
    })
}

fn grouping(op: &Op) -> &Grouping {
    let Op::Set { grouping, .. } = op else { unreachable!("planned as a set operator") };
    grouping
}

/// The steps at which each match group has a row.
struct Presence {
    groups: StepsByKey,
    key: Vec<u8>,
}

impl Presence {
    fn new(words: usize) -> Self {
        Self { groups: StepsByKey::new(words), key: Vec::new() }
    }

    fn add(&mut self, grouping: &Grouping, row: Row<'_>) {
        grouping.key_of(row.labels, &mut self.key);
        self.groups.add(&self.key, row.present);
    }

    fn of(&mut self, grouping: &Grouping, row: Row<'_>) -> &[u64] {
        grouping.key_of(row.labels, &mut self.key);
        self.groups.of(&self.key)
    }

    fn bytes(&self) -> usize {
        self.groups.bytes()
    }
}

/// Filters the left rows, using `keep` to combine each row's bitmap with that of its match group on the right. Only the
/// bitmaps of the right side are buffered. The left side is streamed.
fn filtered(call: OperatorContext, keep: fn(u64, u64) -> u64) -> RowStream {
    let left = async move {
        let mut filter = Filter::new(&call, keep).await?;
        let left = call.rows(0)?;
        Ok::<_, DataFusionError>(left.map(move |batch| filter.batch(&batch?).map(batches)).try_flatten())
    };
    futures::stream::once(left).try_flatten().boxed()
}

struct Filter {
    op: Arc<Op>,
    steps: usize,
    keep: fn(u64, u64) -> u64,
    right: Presence,
    /// The memory reservation for `right`.
    _reservation: MemoryReservation,
}

impl Filter {
    async fn new(call: &OperatorContext, keep: fn(u64, u64) -> u64) -> Result<Self> {
        let mut right = Presence::new(call.grid.words());
        let reservation = QueryContext::reserve(&call.task, "set operator");
        let mut rows = call.rows(1)?;
        while let Some(batch) = rows.try_next().await? {
            batch.rows().for_each(|row| right.add(grouping(&call.op), row));
            reservation.try_resize(right.bytes())?;
        }
        Ok(Self { op: Arc::clone(&call.op), steps: call.grid.n, keep, right, _reservation: reservation })
    }

    fn batch(&mut self, left: &RowBatch) -> Result<Vec<RowBatch>> {
        let mut output = BatchWriter::new(self.steps);
        let mut present = Vec::new();
        for row in left.rows() {
            let other = self.right.of(grouping(&self.op), row);
            present.clear();
            present.extend(row.present.iter().zip(other).map(|(left, right)| (self.keep)(*left, *right)));
            output.builder()?.push(Row { present: &present, ..row });
        }
        output.finish()
    }
}

/// Returns all left rows, plus the right rows at the steps where their match group has no left row.
async fn or(call: &OperatorContext) -> Result<Vec<RowBatch>> {
    let grouping = grouping(&call.op);
    let left = CollectedRows::from_input(call, 0).await?;
    let mut presence = Presence::new(call.grid.words());
    let mut merger = RowMerger::new(call.grid.n);
    for row in left.rows.rows() {
        call.query.check_deadline()?;
        presence.add(grouping, row);
        merger.add(row)?;
    }

    let mut right = call.rows(1)?;
    let reservation = QueryContext::reserve(&call.task, "set operator");
    while let Some(batch) = right.try_next().await? {
        for row in batch.rows() {
            let other = presence.of(grouping, row);
            let present: Vec<u64> = row.present.iter().zip(other).map(|(right, left)| right & !left).collect();
            if present.iter().any(|word| *word != 0) {
                merger.add(Row { present: &present, ..row })?;
            }
        }
        reservation.try_resize(merger.bytes() + presence.bytes())?;
    }

    merger.finish(&call.query)
}
