//! Attributes the size of a data file to its rows.

use super::Index;
use crate::datafile::schema::SampleColumn;

impl Index {
    /// Returns the size of each row in bytes, adding up to `file_bytes`. A page is divided among its rows by sample
    /// count. Bytes outside the sample pages, such as labels, are divided evenly.
    pub(crate) fn row_bytes(&self, file_bytes: u64) -> Vec<u64> {
        let mut of_rows = vec![0; self.len()];
        for column in SampleColumn::ALL {
            let mut first = 0;
            for page in self.pages(column) {
                let rows = first..first + page.rows;
                first = rows.end;
                let samples = |row: u32| if self.has(column, row) { u64::from(self.row_samples(row)) } else { 0 };
                share_out(
                    u64::from(page.len),
                    rows.clone().map(samples).collect(),
                    &mut of_rows[rows.start as usize..],
                );
            }
        }
        let rest = file_bytes.saturating_sub(of_rows.iter().sum());
        share_out(rest, vec![1; self.len()], &mut of_rows);
        of_rows
    }

    fn has(&self, column: SampleColumn, row: u32) -> bool {
        let layout = self.row_layout(row);
        match column {
            SampleColumn::Timestamps => true,
            SampleColumn::Mantissas => layout.scale.is_some(),
            SampleColumn::Doubles => layout.doubles,
            SampleColumn::Histograms => layout.histograms,
            SampleColumn::StartTimestamps => layout.start_timestamps,
            SampleColumn::Durations => layout.tail_secs.is_some(),
            // The remaining columns hold aggregates and exist only in downsampled files.
            _ => true,
        }
    }
}

/// Distributes `bytes` over `of_rows` in proportion to `shares`, without losing any to rounding.
fn share_out(bytes: u64, shares: Vec<u64>, of_rows: &mut [u64]) {
    let all: u64 = shares.iter().sum();
    let (mut seen, mut given) = (0, 0);
    for (row, share) in of_rows.iter_mut().zip(shares) {
        seen += share;
        let until = (u128::from(bytes) * u128::from(seen) / u128::from(all.max(1))) as u64;
        *row += until - given;
        given = until;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shared_out_to_the_last() {
        let mut rows = [1, 1, 1];
        share_out(10, vec![1, 0, 2], &mut rows);
        assert_eq!(rows, [4, 1, 8]);
        share_out(7, vec![0, 0, 0], &mut rows);
        assert_eq!(rows, [4, 1, 8]);
    }
}
