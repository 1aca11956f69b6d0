//! The keys of objects in the store, including the writer that is encoded in each key. `docs/format/manifest.md` lists
//! them.

mod stray;

use pharos_model::{BlockSpan, PartitionId, TenantId};
use serde::{Deserialize, Serialize};

pub(crate) use stray::{is_stray, partition_of_name};

/// The root directory of all objects, named after the version of the key layout.
pub(crate) const ROOT: &str = "v1";

/// The root directory of the [shipped WAL](crate::shipping). It is outside [`ROOT`], where releases without shipping
/// would report its objects as garbage.
pub(crate) const SHIPPED_ROOT: &str = "wal-v1";

/// The root directory of the label summaries. It is outside [`ROOT`], because they are derived and no backup needs them.
pub(crate) const SUMMARY_ROOT: &str = "summaries-v1";

/// The [receipt](crate::receipt) of the store beside the tenants. No tenant can have its name.
pub(crate) const STORE_RECEIPT_KEY: &str = "v1/@receipt.json";

/// The node and term of the leader that wrote a file. No two leaders of a cluster have the same value, so they never write
/// the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriterTerm {
    pub node: u64,
    pub term: u64,
}

impl WriterTerm {
    /// Returns whether this writer led before `other`. Two nodes can lead in the same term, and then the node with the
    /// greater id is the later one.
    pub(crate) fn precedes(self, other: Self) -> bool {
        (self.term, self.node) < (other.term, other.node)
    }
}

/// Returns the directory of one tenant's objects in one partition.
pub(crate) fn folder(tenant: &TenantId, partition: PartitionId) -> String {
    format!("{ROOT}/{tenant}/{:05}", partition.0)
}

/// Returns whether this is the key of the copy of a manifest.
pub(crate) fn is_copy(key: &str) -> bool {
    key.rsplit('/').nth(1) == Some("copies")
}

/// Returns the key of a sealed data file. It is the same for every attempt by one owner and differs between owners.
pub fn data_key(tenant: &TenantId, partition: PartitionId, span: BlockSpan, level: u8, owner: WriterTerm) -> String {
    let WriterTerm { node, term } = owner;
    format!("{}/data/{}-{}-l{level}-n{node}-t{term}.parquet", folder(tenant, partition), span.start_ms, span.end_ms)
}

/// Returns the key of a file compacted from the files of one manifest version. Including the version means that no
/// attempt overwrites the leftovers of another, and that a key always denotes the same content.
pub(crate) fn compacted_key(
    tenant: &TenantId,
    partition: PartitionId,
    span: BlockSpan,
    level: u8,
    owner: WriterTerm,
    version: u64,
) -> String {
    let BlockSpan { start_ms, end_ms } = span;
    let WriterTerm { node, term } = owner;
    format!("{}/data/{start_ms}-{end_ms}-l{level}-v{version}-n{node}-t{term}.parquet", folder(tenant, partition))
}

/// Returns the key under which one process writes the given data file.
pub(crate) fn process_key(data_key: &str, process: u64) -> String {
    let (what, owner) = data_key.rsplit_once("-n").expect("a data file has its owner in its name");
    // Only a version may follow the level directly.
    let has_version = what.rsplit('/').next().is_some_and(|name| name.contains("-v"));
    let version = if has_version { "" } else { "-v0" };
    format!("{what}{version}-p{process:016x}-n{owner}")
}

/// Returns the key of a downsampled file of the given data file.
pub(crate) fn downsampled_key(data_key: &str, resolution_ms: i64) -> String {
    let (what, owner) = data_key.rsplit_once("-n").expect("a data file has its owner in its name");
    format!("{what}-r{resolution_ms}-n{owner}")
}

/// Returns the key of one shard of the given file.
pub(crate) fn shard_key(data_key: &str, shard: usize) -> String {
    let (what, owner) = data_key.rsplit_once("-n").expect("a data file has its owner in its name");
    format!("{what}-s{shard}-n{owner}")
}

/// Returns the identity of the job that wrote a shard, or `None` if this is not the key of a shard.
pub(crate) fn sharded_by(key: &str) -> Option<&str> {
    origin(key).trim_end_matches(|digit: char| digit.is_ascii_digit()).strip_suffix("-s")
}

/// Returns the key for a downsampled file that is rewritten on its own. Its [`origin`] stays the same.
pub(crate) fn rewritten_key(copy_key: &str, resolution_ms: i64, owner: WriterTerm, version: u64) -> String {
    let WriterTerm { node, term } = owner;
    format!("{}-w{version}-r{resolution_ms}-n{node}-t{term}.parquet", origin(copy_key))
}

/// Returns the identity of the job that wrote a raw file and its downsampled files, given the key of any of them. It
/// includes the manifest version that the job read, from which at most one compaction is committed.
pub(crate) fn origin(key: &str) -> &str {
    fn without<'a>(text: &'a str, field: &str) -> &'a str {
        text.trim_end_matches(|digit: char| digit.is_ascii_digit()).strip_suffix(field).unwrap_or(text)
    }
    let what = key.rsplit_once("-n").map_or(key, |(what, _)| what);
    without(without(what, "-r"), "-w")
}

/// Returns the key prefix that all downsampled files of one raw file share, even after rewrites. It ends with the span
/// and level.
pub(crate) fn stem(copy_key: &str) -> &str {
    copy_key.rsplit_once("-v").map_or(copy_key, |(stem, _)| stem)
}

/// Returns the key of the index of a data file.
pub fn index_key(data_key: &str) -> String {
    format!("{}.idx", data_key.strip_suffix(".parquet").unwrap_or(data_key))
}

/// Returns the key of a manifest. Competing manifests with the same version have different keys, so the one that
/// becomes current is never overwritten.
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

/// Returns the key of the redundant copy of a manifest, which is read if the original is lost or corrupt.
pub(crate) fn copy_key(manifest_key: &str) -> String {
    manifest_key.replacen("/manifests/", "/copies/", 1)
}

/// Returns whether a key, which may start with the prefix of the store, is that of a manifest or of its second copy.
pub(crate) fn is_manifest_key(key: &str) -> bool {
    let mut parts = key.rsplit('/');
    matches!(parts.nth(1), Some("manifests" | "copies")) && parts.nth(2) == Some(ROOT)
}

pub(crate) fn pointer_key(tenant: &TenantId, partition: PartitionId, version: u64) -> String {
    format!("{}/pointers/{version:020}.json", folder(tenant, partition))
}

/// Parses the number with which the name of a manifest, a pointer or a state object begins.
pub(crate) fn version_of(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.split(['-', '.']).next()?.parse().ok()
}

/// The placeholder for the block name in the key of a file that was compacted from imported files.
pub(crate) const SEVERAL_BLOCKS: &str = "several";

/// Returns the key of a file imported from a part of a block. `version` is the manifest version at which the part was
/// started.
pub(crate) fn imported_key(
    tenant: &TenantId,
    partition: PartitionId,
    window: BlockSpan,
    level: u8,
    block: &str,
    owner: WriterTerm,
    version: u64,
) -> String {
    let BlockSpan { start_ms, end_ms } = window;
    let WriterTerm { node, term } = owner;
    format!(
        "{}/data/{start_ms}-{end_ms}-l{level}-v{version}-i{block}-n{node}-t{term}.parquet",
        folder(tenant, partition)
    )
}

/// The prefix of the block name in the key of a file with late samples, which is otherwise that of an imported file.
const LATE_BLOCK: &str = "late_";

/// Returns the key of a file with the late samples of one block. `head` tells the late heads of a tenant apart.
pub(crate) fn late_key(
    tenant: &TenantId,
    partition: PartitionId,
    block: BlockSpan,
    head: &str,
    owner: WriterTerm,
    version: u64,
) -> String {
    imported_key(tenant, partition, block, 0, &format!("{LATE_BLOCK}{head}"), owner, version)
}

pub(crate) fn is_late(key: &str) -> bool {
    let block = key.rsplit('/').next().and_then(|name| name.split_once("-i"));
    block.is_some_and(|(_, block)| block.starts_with(LATE_BLOCK))
}

/// The prefix of the head's name in the key of a file with ended series, which is otherwise that of a late file.
pub(crate) const ENDED_HEAD: &str = "ended";

pub(crate) fn is_ended(key: &str) -> bool {
    let block = key.rsplit('/').next().and_then(|name| name.split_once("-i"));
    block.and_then(|(_, block)| block.strip_prefix(LATE_BLOCK)).is_some_and(|head| head.starts_with(ENDED_HEAD))
}

/// Returns the `block` of an [`imported_key`], or of the key of its downsampled files.
pub(crate) fn imported_block(key: &str) -> Option<&str> {
    key.rsplit('/').next()?.split_once("-i")?.1.split('-').next()
}

pub(crate) fn is_imported(key: &str) -> bool {
    key.rsplit('/').next().is_some_and(|name| name.contains("-i"))
}

/// Parses the owner from a key of the form `…-nNODE-tTERM.SUFFIX`.
pub(crate) fn owner_of(key: &str) -> Option<WriterTerm> {
    let (rest, term) = key.rsplit_once("-t")?;
    let (_, node) = rest.rsplit_once("-n")?;
    Some(WriterTerm { node: node.parse().ok()?, term: term.split_once('.')?.0.parse().ok()? })
}
