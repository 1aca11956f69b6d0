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
        let all = &all[kept.kept.clone()];

        if !self.file.index().row_layout(row).histograms {
            start_timestamps::append(&mut out.start_ts, floats, all);
            return Ok(());
        }

        let list = self.histogram_page(row)?.row(row)?;
        let of = |wanted: bool| -> Vec<_> {
            let samples = all.iter().zip(kept.kept.clone());
            samples.filter(|(_, position)| list.has(*position) == wanted).map(|(start, _)| *start).collect()
        };
        start_timestamps::append(&mut out.start_ts, floats, &of(false));
        start_timestamps::append(&mut out.histogram_start_ts, histograms, &of(true));
        Ok(())
    }
}
