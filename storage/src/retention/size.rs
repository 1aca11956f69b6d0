//! Decides which data files exceed the retention size, from totals that nodes can exchange in place of manifests.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::manifest::{Catalog, Manifest, PointerError};

/// The data files that exceed the retention size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The start of the oldest of these files.
    pub from_ms: TimestampMs,
    /// The files that end at or before this time are in excess.
    pub until_ms: TimestampMs,
    pub bytes: u64,
}

/// The total size of some data files and their indexes, by the time at which the files end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSizes(BTreeMap<TimestampMs, Total>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Total {
    /// The earliest start of the files.
    start_ms: TimestampMs,
    bytes: u64,
}

impl FileSizes {
    /// Sums up the files of all tenants of a partition. An unreadable manifest is left out, which can only make
    /// retention delete less. Sealing reports it.
    pub async fn of_partition(catalog: &Catalog) -> Result<Self, PointerError> {
        let mut sizes = Self::default();
        catalog.all_manifests().await?.into_iter().flatten().for_each(|manifest| sizes.add_manifest(&manifest));
        Ok(sizes)
    }

    pub fn add_manifest(&mut self, manifest: &Manifest) {
        for file in manifest.all_files() {
            self.add(file.end_ms, Total { start_ms: file.start_ms, bytes: file.bytes + file.index_bytes });
        }
    }

    /// Adds the totals of other files.
    pub fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|(end_ms, total)| self.add(end_ms, total));
    }

    fn add(&mut self, end_ms: TimestampMs, more: Total) {
        let total = self.0.entry(end_ms).or_insert(Total { bytes: 0, ..more });
        *total = Total { start_ms: total.start_ms.min(more.start_ms), bytes: total.bytes.saturating_add(more.bytes) };
    }

    /// Returns the files to delete so that the rest, plus `other_bytes`, fit into `bytes_max`. Returns `None` if
    /// everything fits.
    ///
    /// The totals must cover all partitions, because the limit is global and the oldest files are deleted first
    /// wherever they are. Once one file does not fit, all older files are deleted too, so the data never has a gap.
    pub fn excess(&self, bytes_max: u64, other_bytes: u64) -> Option<Excess> {
        let mut bytes = other_bytes;
        let (&until_ms, _) = self.0.iter().rev().find(|(_, total)| {
            bytes = bytes.saturating_add(total.bytes);
            bytes > bytes_max
        })?;
        let gone = || self.0.range(..=until_ms).map(|(_, total)| total);
        Some(Excess {
            from_ms: gone().map(|total| total.start_ms).min()?,
            until_ms,
            bytes: gone().map(|total| total.bytes).sum(),
        })
    }
}
