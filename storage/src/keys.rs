//! Keys of the objects in the store, and the writer that each has in its name. `docs/format/manifest.md` has the list.

use pharos_model::{BlockSpan, PartitionId, TenantId};
use serde::{Deserialize, Serialize};

/// Folder of all objects, with the version of the layout of keys.
pub(crate) const ROOT: &str = "v1";

/// Who wrote a file. Two leaders never share one, so they never write the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriterTerm {
    pub node: u64,
    pub term: u64,
}

impl WriterTerm {
    /// Whether it led before another one. Two nodes can lead in one term: then the one with the greater id is the later.
    pub(crate) fn precedes(self, other: Self) -> bool {
        (self.term, self.node) < (other.term, other.node)
    }
}

/// Folder of one tenant's objects in one partition.
pub(crate) fn folder(tenant: &TenantId, partition: PartitionId) -> String {
    format!("{ROOT}/{tenant}/{:05}", partition.0)
}

/// Key of a data file: the same for every attempt of one owner, different for every owner.
pub fn data_key(tenant: &TenantId, partition: PartitionId, span: BlockSpan, level: u8, owner: WriterTerm) -> String {
    let WriterTerm { node, term } = owner;
    format!("{}/data/{}-{}-l{level}-n{node}-t{term}.parquet", folder(tenant, partition), span.start_ms, span.end_ms)
}

/// Key of a file that is compacted of those that a version of the list names. So no attempt writes over what another one left, and what the
/// key stands for is always the same.
pub(crate) fn compacted_key(
    tenant: &TenantId,
    partition: PartitionId,
    span: BlockSpan,
    level: u8,
    (owner, version): (WriterTerm, u64),
) -> String {
    let (BlockSpan { start_ms, end_ms }, WriterTerm { node, term }) = (span, owner);
    format!("{}/data/{start_ms}-{end_ms}-l{level}-v{version}-n{node}-t{term}.parquet", folder(tenant, partition))
}

/// Key of a copy of a data file with fewer samples.
pub(crate) fn downsampled_key(data_key: &str, resolution_ms: i64) -> String {
    let (what, owner) = data_key.rsplit_once("-n").expect("a data file has its owner in its name");
    format!("{what}-r{resolution_ms}-n{owner}")
}

/// Key of a copy that is written anew by itself: it stands for the same as before.
pub(crate) fn rewritten_key(copy_key: &str, (owner, version): (WriterTerm, u64)) -> String {
    let (what, _) = copy_key.rsplit_once("-n").expect("a data file has its owner in its name");
    let (span_and_level, rest) = what.rsplit_once("-v").expect("a copy has a version in its name");
    let kind = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
    format!("{span_and_level}-v{version}{kind}-n{}-t{}.parquet", owner.node, owner.term)
}

/// The part of a key that all copies of a file have in common, however often they are written anew: its time and level.
pub(crate) fn stem(copy_key: &str) -> &str {
    copy_key.rsplit_once("-v").map_or(copy_key, |(stem, _)| stem)
}

/// Key of the index of a data file.
pub fn index_key(data_key: &str) -> String {
    format!("{}.idx", data_key.strip_suffix(".parquet").unwrap_or(data_key))
}

/// Key of a manifest. Two versions of one number never share it: whichever becomes current is still there.
pub(crate) fn manifest_key(
    tenant: &TenantId,
    partition: PartitionId,
    version: u64,
    checksum: u32,
    owner: WriterTerm,
) -> String {
    let WriterTerm { node, term } = owner;
    format!("{}/manifests/{version:020}-{checksum:08x}-n{node}-t{term}.json", folder(tenant, partition))
}

/// Key of the second copy of a manifest, which is read where the first is damaged.
pub(crate) fn copy_key(manifest_key: &str) -> String {
    manifest_key.replacen("/manifests/", "/copies/", 1)
}

pub(crate) fn pointer_key(tenant: &TenantId, partition: PartitionId, version: u64) -> String {
    format!("{}/pointers/{version:020}.json", folder(tenant, partition))
}

/// In place of a block's name, of a file that is compacted of imported ones.
pub(crate) const SEVERAL_BLOCKS: &str = "several";

/// Key of a file that is made of a part of a block, begun at a version of the list.
pub(crate) fn imported_key(
    tenant: &TenantId,
    partition: PartitionId,
    (window, level): (BlockSpan, u8),
    block: &str,
    (owner, version): (WriterTerm, u64),
) -> String {
    let (BlockSpan { start_ms, end_ms }, WriterTerm { node, term }) = (window, owner);
    format!(
        "{}/data/{start_ms}-{end_ms}-l{level}-v{version}-i{block}-n{node}-t{term}.parquet",
        folder(tenant, partition)
    )
}

pub(crate) fn is_imported(key: &str) -> bool {
    key.rsplit('/').next().is_some_and(|name| name.contains("-i"))
}

/// The owner in an object's name: `…-nNODE-tTERM.SUFFIX`.
pub(crate) fn owner_of(key: &str) -> Option<WriterTerm> {
    let (rest, term) = key.rsplit_once("-t")?;
    let (_, node) = rest.rsplit_once("-n")?;
    Some(WriterTerm { node: node.parse().ok()?, term: term.split_once('.')?.0.parse().ok()? })
}
