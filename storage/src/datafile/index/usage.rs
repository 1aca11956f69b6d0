//! Attributes the size of a data file to its rows.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use pharos_model::labels::value_in;
use serde::Serialize;

use super::Index;
use crate::datafile::schema::SampleColumn;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Usage {
    /// Number of series. A series in two data files counts twice.
    pub series: u64,
    pub samples: u64,
    /// Size in data files and indexes. Shared overhead is divided evenly among the series.
    pub bytes: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.series += other.series;
        self.samples += other.samples;
        self.bytes += other.bytes;
    }
}

impl Index {
    /// Divides a file of this size among the values of a label. Series without the label are under the empty value.
    pub(crate) fn usage_by_label(&self, label: &str, file_bytes: u64) -> BTreeMap<String, Usage> {
        let mut found: BTreeMap<String, Usage> = BTreeMap::new();
        let mut labels = Vec::new();
        for (row, bytes) in (0..).zip(self.row_bytes(file_bytes)) {
            self.label_bytes(row, &mut labels);
            let value = value_in(&labels, label).unwrap_or_default();
            let usage = Usage { series: 1, samples: u64::from(self.row_samples(row)), bytes };
            match found.get_mut(value) {
                Some(known) => *known += usage,
                None => _ = found.insert(value.to_owned(), usage),
            }
        }
        found
    }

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
    let mut seen = 0;
    let mut given = 0;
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
