//! Reads the start timestamps of a row.

use super::mixed::ListCursor;
use super::{RowReader, WantedSamples};
use crate::read::SampleColumns;
use crate::start_timestamps;

impl RowReader {
    /// Adds the start timestamps of a row whose samples begin at offsets `floats` and `histograms` in `out`.
    pub(super) fn read_start_timestamps(
        &mut self,
        row: u32,
        kept: &WantedSamples,
        floats: usize,
        histograms: usize,
        out: &mut SampleColumns,
    ) -> Result<(), String> {
        let mut cells = ListCursor::new(self.start_page(row)?.row(row)?);
        cells.check_len(kept)?;
        let all: Vec<_> = (0..kept.len).map(|position| cells.at(position).copied().unwrap_or(0)).collect();

        let (of_floats, of_histograms) = self.by_type(row, kept, all[kept.kept.clone()].to_vec())?;
        start_timestamps::append(&mut out.start_ts, floats, &of_floats);
        start_timestamps::append(&mut out.histogram_start_ts, histograms, &of_histograms);
        Ok(())
    }
}
