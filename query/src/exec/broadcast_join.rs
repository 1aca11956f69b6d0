//! Joins the rows of a "many" side with a "one" side that the plan carries.
//!
//! The "many" side is read in chunks, and each is joined as if it were the whole side, so its size is not limited by
//! memory. No chunk can tell whether the query must fail. Each leaves a record for [`super::check_matches`] instead.

use std::future::ready;

use datafusion::common::{DataFusionError, Result, internal_err};
use futures::{StreamExt, TryStreamExt, stream};
use pharos_promql::ast::Cardinality;

use super::RowStream;
use super::collected_rows::CollectedRows;
use super::input::batches;
use super::join::join_rows;
use super::match_log::MatchRecord;
use super::operator_context::OperatorContext;
use crate::batch::frames::{self, Framing};
use crate::batch::{RowBatch, steps_of};
use crate::plan::Op;

/// A chunk has at least the size of the "one" side divided by this number, because that side is indexed for each chunk.
const CHUNK_DIVISOR: usize = 2;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    let started = async move {
        let one = decode_one_side(&call).await?;
        let many = call.rows(0)?.fuse().boxed();
        let chunks = stream::try_unfold(ChunkedJoin { call, one, many }, |mut join| async move {
            Ok::<_, DataFusionError>(join.next().await?.map(|output| (batches(output), join)))
        });
        Ok::<_, DataFusionError>(chunks.try_flatten())
    };
    Ok(stream::once(started).try_flatten().boxed())
}

async fn decode_one_side(call: &OperatorContext) -> Result<CollectedRows> {
    let Op::BroadcastMatch { one, .. } = &*call.op else { unreachable!("planned as a broadcast join") };
    if one.is_empty() {
        return internal_err!("invalid plan: a broadcast join lacks its rows");
    }

    let mut records = frames::read(stream::once(ready(Ok(one.clone()))).boxed(), Framing::Compressed).boxed();
    let mut collected = CollectedRows::new(call);
    while let Some(record) = records.try_next().await? {
        if steps_of(&record.schema()) != Some(call.grid.n) {
            return internal_err!("invalid plan: the rows of a broadcast join do not have {} steps", call.grid.n);
        }
        collected.push(RowBatch::new(record)?)?;
    }
    Ok(collected)
}

struct ChunkedJoin {
    call: OperatorContext,
    one: CollectedRows,
    many: RowStream,
}

impl ChunkedJoin {
    /// Returns the output for the next chunk, or `None` after the last.
    async fn next(&mut self) -> Result<Option<Vec<RowBatch>>> {
        let mut chunk = CollectedRows::new(&self.call);
        while chunk.rows.bytes() <= self.one.rows.bytes() / CHUNK_DIVISOR {
            let Some(batch) = self.many.try_next().await? else { break };
            chunk.push(batch)?;
        }
        if chunk.rows.is_empty() {
            return Ok(None);
        }

        let call = &self.call;
        let Op::BroadcastMatch { matching, id, .. } = &*call.op else { unreachable!("planned as a broadcast join") };
        let joined = match matching.card {
            Cardinality::OneToMany => join_rows(call, &self.one.rows, &chunk.rows)?,
            _ => join_rows(call, &chunk.rows, &self.one.rows)?,
        };

        let results = joined.results.expect("a broadcast join lists its results").finish();
        let record = MatchRecord { join: *id, duplicate: joined.duplicate, results };
        call.query.matches.add(record, call.task.memory_pool())?;
        joined.output.finish(&call.query).map(Some)
    }
}
