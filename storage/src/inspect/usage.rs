//! Reports the space used by data files, grouped by the value of a label.

use std::collections::BTreeMap;

use crate::datafile::{Index, Usage};
use crate::manifest::FileEntry;
use crate::object::Bucket;
use crate::read::{ReadError, run_blocking};

/// Returns the usage of one data file by label value. Series without the label are under the empty value. Reads only
/// the index.
pub async fn usage_by_label(
    bucket: &Bucket,
    file: &FileEntry,
    label: &str,
) -> Result<BTreeMap<String, Usage>, ReadError> {
    let key = file.index_key();
    let label = label.to_owned();
    let bytes = file.bytes + file.index_bytes;
    let object = bucket.get(&key).await?;
    run_blocking(move || {
        let index =
            Index::open(&object).map_err(|error| ReadError::DataFile { file: key, reason: error.to_string() })?;
        Ok(index.usage_by_label(&label, bytes))
    })
    .await
}
