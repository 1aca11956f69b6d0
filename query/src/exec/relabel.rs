//! The `label_replace` and `label_join` operators, which change the labels of each row but not its values.

use std::sync::Arc;

use datafusion::common::Result;
use futures::{StreamExt, TryStreamExt};
use pharos_model::LabelSet;
use pharos_model::labels::METRIC_NAME;

use super::RowStream;
use super::input::{BatchWriter, batches};
use super::operator_context::OperatorContext;
use crate::batch::{Row, RowBatch};
use crate::error::fail;
use crate::functions::LabelKernel;
use crate::plan::Op;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    let op = Arc::clone(&call.op);
    let Op::Relabel(relabel) = &*op else { unreachable!("planned as a change of labels") };
    let kernel = relabel.kernel().map_err(fail)?;
    let steps = call.grid.n;
    let rows = call.rows(0)?;
    Ok(rows.map(move |batch| change(&kernel, &batch?, steps).map(batches)).try_flatten().boxed())
}

fn change(kernel: &LabelKernel, batch: &RowBatch, steps: usize) -> Result<Vec<RowBatch>> {
    let writes_name = kernel.destination() == METRIC_NAME;
    let mut output = BatchWriter::new(steps);
    for row in batch.rows() {
        match kernel.apply(&LabelSet::from_canonical_trusted(row.labels)).map_err(fail)? {
            None => output.builder()?.push(row),
            Some(labels) => {
                // A metric name that was just written must not be dropped later.
                let drop_name = row.drop_name && !writes_name;
                output.builder()?.push(Row { labels: labels.as_bytes(), drop_name, ..row });
            }
        }
    }
    output.finish()
}
