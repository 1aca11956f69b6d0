//! Completes broadcast joins on the coordinator.
//!
//! It passes on no row before it has the records of all workers, so no later operator sees colliding rows and reports
//! another error for them.

use datafusion::common::Result;
use pharos_promql::ast::Cardinality;

use super::RowStream;
use super::collected_rows::CollectedRows;
use super::context::QueryContext;
use super::input::once;
use super::join::collision;
use super::match_log::HASH_BYTES;
use super::merge::RowMerger;
use super::operator_context::OperatorContext;
use super::order::sort_by;
use crate::error::{QueryError, fail};
use crate::plan::Op;

/// The memory for sorting one result: a reference to it, and half as much for the sort's buffer.
const SORT_BYTES: usize = size_of::<&[u8]>() * 3 / 2;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let input = CollectedRows::from_input(&call, 0).await?;
        let Op::CheckMatches(joins) = &*call.op else { unreachable!("planned as a check of matches") };
        for &(join, card) in joins {
            check(&call, join, card)?;
        }

        // Results with the same labels may be present at different steps.
        let mut merger = RowMerger::new(call.grid.n);
        let reservation = QueryContext::reserve(&call.task, "merge");
        for (at, row) in input.rows.rows().enumerate() {
            call.query.check_deadline_at(at)?;
            merger.add(row)?;
            reservation.try_resize(merger.bytes())?;
        }
        merger.finish(&call.query)
    }))
}

/// Returns the error of the earliest step. Within a step, a duplicate on the "one" side comes before a collision.
fn check(call: &OperatorContext, join: usize, card: Cardinality) -> Result<()> {
    let records = call.query.matches.take(join);
    let duplicate = records.iter().filter_map(|(record, _)| record.duplicate.as_ref()).min();

    let bitmap_bytes = call.grid.n.div_ceil(8);
    let listed = records.iter().flat_map(|(record, _)| record.results.chunks_exact(HASH_BYTES + bitmap_bytes));
    let count = listed.clone().count();
    let reservation = QueryContext::reserve(&call.task, "matches");
    reservation.try_grow(count * SORT_BYTES)?;
    let mut results: Vec<&[u8]> = Vec::with_capacity(count);
    results.extend(listed);
    sort_by(&mut results, |a, b| a[..HASH_BYTES].cmp(&b[..HASH_BYTES]), || call.query.check_deadline())?;

    let collides_at = first_collision(&results, bitmap_bytes);
    match duplicate {
        Some((step, message)) if collides_at.is_none_or(|collides_at| *step <= collides_at) => {
            Err(fail(QueryError::Execution(message.clone())))
        }
        _ if collides_at.is_some() => Err(fail(collision(card))),
        _ => Ok(()),
    }
}

/// Returns the first step at which two of the sorted results have the same hash.
fn first_collision(results: &[&[u8]], bitmap_bytes: usize) -> Option<usize> {
    let mut seen = vec![0_u8; bitmap_bytes];
    let mut twice = vec![0_u8; bitmap_bytes];
    for same in results.chunk_by(|a, b| a[..HASH_BYTES] == b[..HASH_BYTES]).filter(|same| same.len() > 1) {
        seen.fill(0);
        for (at, steps) in same.iter().flat_map(|result| result[HASH_BYTES..].iter().enumerate()) {
            twice[at] |= seen[at] & steps;
            seen[at] |= steps;
        }
    }

    let at = twice.iter().position(|steps| *steps != 0)?;
    Some(at * 8 + twice[at].trailing_zeros() as usize)
}
