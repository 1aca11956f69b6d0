//! The source of blocks: a local directory, or a bucket from which each block is downloaded while it is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use pharos_fs::Disk;
use pharos_model::causes::with_causes;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::manifest::ProgressName;
use pharos_storage::object::{Bucket, ObjectError, ObjectMetrics, UPLOAD_PART_BYTES};
use pharos_tsdb_block::{Block, Meta, blocks_below};
use prometheus::Registry;

use super::super::server::install_crypto;

#[derive(Debug)]
pub(super) enum BlockSource {
    Folder,
    Bucket {
        bucket: Box<Bucket>,
        /// The blocks, keyed by the local path that each is downloaded to.
        blocks: BTreeMap<PathBuf, RemoteBlock>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct RemoteBlock {
    /// The key prefix of the block. It is empty or ends with a slash.
    prefix: String,
    /// The files that the import reads, with their sizes in bytes.
    files: Vec<(String, u64)>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DownloadError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("cannot write to {}: --download-dir needs room for the largest block of each replica", .0.display())]
    Disk(PathBuf, #[source] io::Error),
}

/// A downloaded block, which is deleted on drop.
#[derive(Debug)]
pub(super) struct Download(PathBuf);

impl Drop for Download {
    fn drop(&mut self) {
        // If this fails, the next run deletes the leftovers.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl BlockSource {
    /// Opens the source. Also returns each block, or the reason why it cannot be read.
    pub(super) async fn open(
        location: &Path,
        download_dir: &Path,
    ) -> anyhow::Result<(Self, Vec<Result<Block, String>>)> {
        let Some(url) = location.to_str().filter(|location| location.contains("://")) else {
            let open = |path: PathBuf| Block::open(&path).map_err(|error| with_causes(&error));
            let paths = blocks_below(location).context("list blocks")?;
            let mut found: Vec<_> = paths.into_iter().map(|path| open(path).and_then(validated)).collect();
            let entries = fs::read_dir(location).context("list blocks")?;
            let names: BTreeSet<_> = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
            found.extend(
                names.iter().filter_map(|name| lacks_meta(name, |file| location.join(file).is_file())).map(Err),
            );
            return Ok((Self::Folder, found));
        };
        install_crypto();
        let metrics = ObjectMetrics::register(&Registry::new())?;
        let bucket = Bucket::open(url, std::env::vars(), Arc::new(Disk), metrics)?;
        let objects = bucket.sizes("").await.context("list blocks")?;
        let names: BTreeSet<_> = objects.keys().filter_map(|key| Some(key.split_once('/')?.0)).collect();
        let incomplete = names.into_iter().filter_map(|name| lacks_meta(name, |key| objects.contains_key(key)));
        let mut found: Vec<_> = incomplete.map(Err).collect();
        let mut blocks = BTreeMap::new();
        for remote in blocks_among(&objects) {
            let key = format!("{}meta.json", remote.prefix);
            let meta = Meta::decode(&bucket.get(&key).await?).map_err(|reason| format!("{key}: {reason}"));
            found.push(meta.and_then(|meta| {
                let path = download_dir.join(format!("pharos-import-{}", meta.ulid));
                let bytes = remote.files.iter().map(|(_, bytes)| bytes).sum();
                blocks.insert(path.clone(), remote);
                validated(Block { path, meta, bytes })
            }));
        }
        Ok((Self::Bucket { bucket: Box::new(bucket), blocks }, found))
    }

    /// Downloads the files of a block to `block.path`. Does nothing for a local directory.
    pub(super) async fn fetch(&self, block: &Block) -> Result<Option<Download>, DownloadError> {
        self.download(block, |_| true).await
    }

    pub(super) async fn fetch_index(&self, block: &Block) -> Result<Option<Download>, DownloadError> {
        self.download(block, |name| name == "index").await
    }

    async fn download(&self, block: &Block, is_wanted: fn(&str) -> bool) -> Result<Option<Download>, DownloadError> {
        let Self::Bucket { bucket, blocks } = self else { return Ok(None) };
        let remote = &blocks[&block.path];
        let failed = |error| DownloadError::Disk(block.path.clone(), error);
        let download = Download(block.path.clone());
        fs::create_dir_all(block.path.join("chunks")).map_err(failed)?;
        for (name, bytes) in remote.files.iter().filter(|(name, _)| is_wanted(name)) {
            let key = format!("{}{name}", remote.prefix);
            let mut file = File::create(block.path.join(name)).map_err(failed)?;
            for from in (0..*bytes).step_by(UPLOAD_PART_BYTES) {
                let part = bucket.get_range(&key, from..(from + UPLOAD_PART_BYTES as u64).min(*bytes)).await?;
                file.write_all(&part).map_err(failed)?;
            }
        }
        Ok(Some(download))
    }
}

/// Returns an error message if `name` is the ID of a block that has no metadata and is not being deleted.
fn lacks_meta(name: &str, exists: impl Fn(&str) -> bool) -> Option<String> {
    let is_ulid = name.len() == 26 && name.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    let lacks = is_ulid && !exists(&format!("{name}/meta.json")) && !exists(&format!("{name}/deletion-mark.json"));
    lacks.then(|| format!("{name}: the block has no readable meta.json: it is damaged, or its upload has not finished"))
}

pub(super) fn validated(block: Block) -> Result<Block, String> {
    let resolution_ms = block.meta.resolution_ms();
    if resolution_ms != 0 && !RESOLUTIONS_MS.contains(&resolution_ms) {
        return Err(format!(
            "{}: its resolution is {resolution_ms} ms, but only 5m and 1h can be imported",
            block.meta.ulid
        ));
    }
    let Meta { min_time, max_time, .. } = block.meta;
    if min_time < max_time && ProgressName::TIMES.contains(min_time) && ProgressName::TIMES.contains(max_time) {
        return Ok(block);
    }
    Err(format!("{}: it is damaged: meta.json has the times {min_time} to {max_time}", block.meta.ulid))
}

/// Finds the blocks among a bucket's objects, in the same way as [`blocks_below`] does in a directory.
fn blocks_among(objects: &BTreeMap<String, u64>) -> Vec<RemoteBlock> {
    let is_near =
        |prefix: &&str| prefix.is_empty() || prefix.strip_suffix('/').is_some_and(|it| !it.contains(['/', '.']));
    let prefixes = objects.keys().filter_map(|key| key.strip_suffix("meta.json")).filter(is_near);
    let is_read = |name: &str| {
        let is_segment = name.strip_prefix("chunks/").is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_digit()));
        is_segment || name == "index" || name == "tombstones"
    };
    let block = |prefix: &str| {
        let below =
            objects.range(prefix.to_owned()..).map_while(|(key, bytes)| Some((key.strip_prefix(prefix)?, *bytes)));
        let files = below.filter(|(name, _)| is_read(name)).map(|(name, bytes)| (name.to_owned(), bytes)).collect();
        RemoteBlock { prefix: prefix.to_owned(), files }
    };
    prefixes.filter(|prefix| !objects.contains_key(&format!("{prefix}deletion-mark.json"))).map(block).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_whole_ones_right_below_that_are_not_about_to_be_deleted() {
        let keys = "A/meta.json A/index A/chunks/000001 A/chunks/x A/no-compact-mark.json B/index C/meta.json \
                    C/deletion-mark.json D.tmp/meta.json tenant/E/meta.json bucket-index.json.gz";
        let objects = keys.split_whitespace().map(|key| (key.to_owned(), 1)).collect();
        let files = vec![("chunks/000001".to_owned(), 1), ("index".to_owned(), 1)];
        assert_eq!(blocks_among(&objects), [RemoteBlock { prefix: "A/".to_owned(), files }]);
    }
}
