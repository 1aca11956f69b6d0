//! The `absent(v)` operator. It returns one row that is present at the steps where no series is. A partial stage
//! instead returns a row that is present where some series is.

use datafusion::common::Result;
use futures::TryStreamExt;

use super::RowStream;
use super::input::once;
use super::operator_context::OperatorContext;
use super::stage::Stage;
use crate::batch::BatchBuilder;
use crate::functions::StepWriter;
use crate::functions::grid::is_set;
use crate::plan::Op;

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let Op::Absent { labels } = &*call.op else { unreachable!("planned as absent") };
        let mut input = call.rows(0)?;
        let mut seen = vec![0u64; call.grid.words()];
        while let Some(batch) = input.try_next().await? {
            for row in batch.rows() {
                seen.iter_mut().zip(row.present).for_each(|(seen, present)| *seen |= present);
            }
        }
        let is_part = matches!(call.stage, Stage::Partial | Stage::Combine);
        let mut builder = BatchBuilder::new(call.grid.n);
        let Ok(()) = builder.push_with(labels.as_bytes(), false, |mut out: StepWriter<'_>| {
            (0..call.grid.n).filter(|step| is_set(&seen, *step) == is_part).for_each(|step| out.set(step, 1.0));
            Ok::<_, std::convert::Infallible>(())
        });
        Ok(vec![builder.finish()?])
    }))
}
