//! Dispatch from each operator to the module that implements it.

use std::sync::Arc;

use datafusion::common::Result;
use futures::StreamExt;

use super::operator_context::OperatorContext;
use super::{
    RowStream, absent, aggregate, broadcast_join, check_matches, count_values, histogram, info, join, map,
    matrix_selector, merge, quantile, range, relabel, scalar, scan, set, share, sort, sources, topk,
};
use crate::plan::Op;

/// Starts an operator. For an [`Op::Share`], `shared` is the state that it shares with the other nodes of the same ID.
pub(super) fn run(call: OperatorContext, shared: Option<Arc<share::SharedRows>>) -> Result<RowStream> {
    match &*call.op.clone() {
        Op::Constant(value) => scalar::constant(&call, value.0),
        Op::Time => scalar::time(&call),
        Op::Values(values) => scalar::values(&call, values),
        Op::Empty => Ok(futures::stream::empty().boxed()),
        Op::Scan(_) => scan::run(call),
        Op::Raw { .. } => matrix_selector::run(call),
        Op::RangeOverSubquery { .. } => range::over_subquery(call),
        Op::Map { .. } => map::run(call),
        Op::Relabel(_) => relabel::run(call),
        Op::Merge { .. } => merge::run(call),
        Op::ScalarBinary(function) => scalar::binary(call, *function),
        Op::ScalarOf => scalar::scalar_of(call),
        Op::VectorOf => call.rows(0),
        Op::Aggregate { .. } => aggregate::run(call),
        Op::AggregateK { .. } => topk::run(call),
        Op::Quantile { .. } => quantile::run(call),
        Op::CountValues { .. } => count_values::run(call),
        Op::Match { .. } => join::run(call),
        Op::BroadcastMatch { .. } => broadcast_join::run(call),
        Op::CheckMatches(_) => check_matches::run(call),
        Op::Set { .. } => set::run(call),
        Op::Histogram { .. } => histogram::run(call),
        Op::Absent { .. } => absent::run(call),
        Op::Info(_) => info::run(call),
        Op::Sort(_) => sort::run(call),
        Op::Repeat => scalar::repeat(call),
        Op::Share(_) => share::run(call, shared),
        Op::Sources { index, filter } => sources::run(call, *index, filter.clone()),
    }
}
