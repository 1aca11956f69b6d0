//! Reports the space used by data files, grouped by the value of a label.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use pharos_model::labels::iter_canonical;
use serde::Serialize;

use crate::datafile::Index;
use crate::manifest::FileEntry;
use crate::object::Bucket;
use crate::read::{ReadError, run_blocking};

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

/// Returns the usage of one data file by label value. Series without the label are under the empty value. Reads only
/// the index.
pub async fn usage_by_label(
    bucket: &Bucket,
    file: &FileEntry,
    label: &str,
) -> Result<BTreeMap<String, Usage>, ReadError> {
    let (key, label, bytes) = (file.index_key(), label.to_owned(), file.bytes + file.index_bytes);
    let object = bucket.get(&key).await?;
    run_blocking(move || {
        let index =
            Index::open(&object).map_err(|error| ReadError::DataFile { file: key, reason: error.to_string() })?;
        Ok(of_index(&index, &label, bytes))
    })
    .await
}

fn of_index(index: &Index, label: &str, file_bytes: u64) -> BTreeMap<String, Usage> {
    let mut found: BTreeMap<String, Usage> = BTreeMap::new();
    let row_bytes = index.row_bytes(file_bytes);
    let mut labels = Vec::new();
    for (row, bytes) in (0..).zip(row_bytes) {
        index.label_bytes(row, &mut labels);
        let value = iter_canonical(&labels).find(|one| one.name == label).map_or("", |one| one.value);
        let usage = Usage { series: 1, samples: u64::from(index.row_samples(row)), bytes };
        match found.get_mut(value) {
            Some(known) => *known += usage,
            None => _ = found.insert(value.to_owned(), usage),
        }
    }
    found
}
