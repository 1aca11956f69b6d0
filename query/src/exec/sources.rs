//! The leaf of a view's query. It converts the series that the sources have returned into rows.

use std::convert::Infallible;
use std::sync::Arc;

use datafusion::common::{Result, internal_err};
use futures::StreamExt;
use pharos_model::matcher::all_match;
use pharos_model::{Matcher, TimestampMs};

use super::RowStream;
use super::operator_context::OperatorContext;
use crate::batch::BatchBuilder;
use crate::functions::{Grid, PointsOut};
use crate::value::Series;

pub(super) fn run(call: OperatorContext, index: usize, filter: Vec<Matcher>) -> Result<RowStream> {
    let Some((grid, list)) = call.query.responses.get(index).filter(|(grid, _)| *grid == call.grid).cloned() else {
        return internal_err!("the sources were not asked for input {index} at these steps");
    };

    let mut builder = BatchBuilder::new(grid.n);
    let mut next = 0;
    // Rows have room for every step, so they may be much larger than the series. They are made one batch at a time.
    let batches = std::iter::from_fn(move || {
        while next < list.len() && !builder.is_full() {
            let series = &list[next];
            if all_match(&filter, &series.labels) {
                call.count_read((series.samples.len() + series.histograms.len()) as u64);
                push(&mut builder, series, grid);
            }
            next += 1;
        }
        (!builder.is_empty()).then(|| builder.finish())
    });

    Ok(futures::stream::iter(batches).boxed())
}

/// All samples must be at steps of the grid.
fn push(builder: &mut BatchBuilder, series: &Series, grid: Grid) {
    let step = |ts: TimestampMs| ((ts - grid.start_ms) / grid.step_ms.max(1)) as usize;
    let Ok(()) = builder.push_points(series.labels.as_bytes(), false, |mut out: PointsOut<'_>| {
        series.samples.iter().for_each(|sample| out.set(step(sample.ts), sample.value));
        series.histograms.iter().for_each(|sample| out.set(step(sample.ts), Arc::clone(&sample.histogram)));
        Ok::<_, Infallible>(())
    });
}
