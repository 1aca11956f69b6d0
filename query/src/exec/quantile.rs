//! The `quantile(phi, v)` operator, which needs all values of a group at once.

use datafusion::common::{DataFusionError, Result};
use hashbrown::HashMap;
use pharos_promql::Span;

use super::RowStream;
use super::collected_rows::CollectedRows;
use super::context::QueryContext;
use super::input::{BatchWriter, once, scalar_values};
use super::operator_context::OperatorContext;
use super::topk::bounds;
use crate::annotation::{Annotation, call_ending_with};
use crate::batch::{Row, RowId};
use crate::functions::quantile::quantile;
use crate::functions::{ScalarArg, StepWriter, annotations};
use crate::plan::Op;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let Op::Quantile { grouping, phi, vector } = &*call.op else { unreachable!("planned as a quantile") };
        let phi = call.param(*phi).await?;
        warn_outside(&phi, call_ending_with(*vector), &call);

        let input = CollectedRows::from_input(&call, 0).await?;
        let mut groups: HashMap<Vec<u8>, (bool, Vec<RowId>)> = HashMap::new();
        let mut key = Vec::new();
        for id in input.rows.ids() {
            let row = input.rows.get(id);
            grouping.key_of(row.labels, &mut key);
            let (drop_name, members) = groups.entry_ref(key.as_slice()).or_default();
            *drop_name |= row.drop_name;
            members.push(id);
        }

        if input.rows.rows().any(|row| row.has_histograms()) {
            let note = annotations::ignored_in_aggregation("quantile");
            call.query.annotations.add(Annotation { note, span: *vector });
        }

        let reservation = QueryContext::reserve(&call.task, "quantile");
        let members_max = groups.values().map(|(_, members)| members.len()).max().unwrap_or(0);
        reservation.try_grow(groups.len() * call.grid.n * 8 + members_max * size_of::<Row<'_>>())?;

        let mut output = BatchWriter::new(call.grid.n);
        let mut values = Vec::new();
        for (key, (drop_name, members)) in &groups {
            let rows: Vec<Row<'_>> = members.iter().map(|id| input.rows.get(*id)).collect();
            output.builder()?.push_with(key, *drop_name, |mut out: StepWriter<'_>| {
                for step in 0..call.grid.n {
                    call.query.check_deadline()?;
                    let present = rows.iter().filter(|row| is_float(row, step));
                    values.clear();
                    values.extend(present.map(|row| row.values[step]));
                    if !values.is_empty() {
                        out.set(step, quantile(phi.at(step), &mut values));
                    }
                }
                Ok::<_, DataFusionError>(())
            })?;
        }

        output.finish()
    }))
}

fn is_float(row: &Row<'_>, step: usize) -> bool {
    row.float_word(step / 64) >> (step % 64) & 1 == 1
}

fn warn_outside(phi: &ScalarArg, whole: Span, call: &OperatorContext) {
    let warn = |value: f64| {
        call.query
            .annotations
            .add_for(Annotation { note: annotations::invalid_quantile(value), span: call.span }, whole);
    };
    if scalar_values(phi).iter().any(|value| value.is_nan()) {
        return warn(f64::NAN);
    }
    let (min, max) = bounds(phi);
    if max > 1.0 {
        warn(max);
    }
    if min < 0.0 {
        warn(min);
    }
}
