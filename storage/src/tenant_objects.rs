//! Finds and deletes all objects of one tenant.

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{PartitionId, TenantId};

use crate::keys::{ROOT, SUMMARY_ROOT};
use crate::object::{Bucket, ObjectError};
use crate::shipping::deletions_of_tenant;

/// The directory of the objects that record the deletions of tenants. It is outside the root of the tenants, where it
/// would be a valid name.
pub const DELETED_TENANTS: &str = "deleted-tenants-v1";
/// The suffixes of the first and the last marker of a deletion.
pub const BEGUN: &str = "begun";
pub const FINISHED: &str = "finished";

/// Maximum number of concurrent deletions.
const DELETIONS_AT_ONCE: usize = 16;

/// Returns the directories whose objects belong to the tenant alone.
pub fn folders(tenant: &TenantId, partitions: u16) -> Vec<String> {
    let deletions = (0..partitions).map(|partition| deletions_of_tenant(PartitionId(partition), tenant));
    deletions.chain([format!("{ROOT}/{tenant}"), format!("{SUMMARY_ROOT}/{tenant}")]).collect()
}

pub async fn delete(bucket: &Bucket, keys: Vec<String>) -> Result<(), ObjectError> {
    let delete = |key: String| async move { bucket.delete(&key).await };
    stream::iter(keys).map(delete).buffer_unordered(DELETIONS_AT_ONCE).try_collect().await
}
