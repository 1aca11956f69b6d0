//! Sums up a manifest for the gauges of data files.

use std::collections::BTreeMap;

use super::Manifest;
use crate::metrics::FileTotals;

impl Manifest {
    pub fn totals(&self) -> FileTotals {
        let mut by_level = BTreeMap::new();
        self.files.iter().for_each(|file| *by_level.entry(file.level).or_default() += 1);
        let mut by_resolution = BTreeMap::<_, (i64, i64)>::new();
        for file in &self.downsampled {
            let (files, bytes) = by_resolution.entry(file.resolution_ms).or_default();
            *files += 1;
            *bytes += (file.bytes + file.index_bytes) as i64;
        }
        let with_deleted = self.files_with_deleted() as i64;
        FileTotals { files: self.files.len() as i64, bytes: self.bytes() as i64, with_deleted, by_level, by_resolution }
    }
}
