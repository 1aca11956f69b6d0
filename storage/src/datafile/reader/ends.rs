//! Reconstructs the first raw sample that each float of a downsampled counter represents.

use pharos_model::TimestampMs;

use super::super::schema::SampleColumn;
use super::{RowReader, WantedSamples};
use crate::read::{Aggregate, SampleColumns};

impl RowReader {
    /// Inserts the first represented sample before each float of a row. The floats of the row begin at offset `floats`
    /// in `out`. Samples before `start_ms` are not inserted.
    pub(super) fn read_ends(
        &mut self,
        row: u32,
        kept: &WantedSamples,
        start_ms: TimestampMs,
        floats: usize,
        out: &mut SampleColumns,
    ) -> Result<(), String> {
        let last_ts = out.ts.split_off(floats);
        let last_values = out.values.split_off(floats);
        let mut firsts = SampleColumns { values: last_values.clone(), ..SampleColumns::default() };
        self.read_aggregates(row, Aggregate::Min, kept, 0, &mut firsts)?;
        firsts.left_out.resize(last_ts.len(), 0);
        let durations_ms = &self.durations_of(row, kept)?[kept.kept.clone()];

        let most = floats + 2 * last_ts.len();
        out.ts.resize(most, 0);
        out.values.resize(most, 0.0);
        out.left_out.resize(most, 0);
        let all_ts = &mut out.ts[..most];
        let values = &mut out.values[..most];
        let all_left_out = &mut out.left_out[..most];

        let mut len = floats;
        let mut push = |ts, value, left_out| {
            (all_ts[len], values[len], all_left_out[len]) = (ts, value, left_out);
            len += 1;
        };

        let mut before_ms = TimestampMs::MIN;
        for (at, (ts, value)) in last_ts.into_iter().zip(last_values).enumerate() {
            let first_ts = ts.saturating_sub(durations_ms[at]);
            let mut left_out = firsts.left_out[at];
            if first_ts <= before_ms || first_ts > ts || (first_ts < ts) != (left_out > 0) {
                return Err(format!("durations of row {row} do not match its samples"));
            }

            if (start_ms..ts).contains(&first_ts) {
                push(first_ts, firsts.values[at], 0);
                left_out -= 1;
            }
            push(ts, value, left_out);
            before_ms = ts;
        }

        out.ts.truncate(len);
        out.values.truncate(len);
        out.left_out.truncate(len);
        Ok(())
    }

    /// Returns the durations of all samples of a row. The row must have durations.
    pub(super) fn durations_of(&mut self, row: u32, kept: &WantedSamples) -> Result<&[i64], String> {
        let open = self.durations.take();
        let page = self.page_with(SampleColumn::Durations, row, open)?;
        let durations_ms = self.durations.insert(page).row(row)?.values;
        kept.check(durations_ms.len()).map(|()| durations_ms)
    }
}
