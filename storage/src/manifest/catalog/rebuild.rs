//! Rebuilds a manifest from the data files when both the manifest and its copy are lost.
//!
//! The files cannot show whether others are missing, so the result is committed only if an operator accepts a loss.
//! Tombstones exist only in the manifest and are lost, so deleted series reappear.

use bytes::Bytes;
use pharos_model::{BlockSpan, TenantId};
use tracing::error;

use super::{Catalog, CommitError};
use crate::datafile::{Index, index_of};
use crate::keys::{folder, is_imported, owner_of};
use crate::manifest::imported_span;
use crate::manifest::{FileEntry, Manifest, Retired, WriterTerm, index_key};
use crate::object::ObjectError;
use crate::read::{ReadError, run_blocking};

/// The fields encoded in the key of a data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Named {
    span: BlockSpan,
    level: u8,
    resolution_ms: i64,
    owner: WriterTerm,
}

impl Named {
    /// Parses `…/data/START-END-lLEVEL-nNODE-tTERM.parquet`, optionally with `-vVERSION`, `-iBLOCK` and `-rRESOLUTION`
    /// after the level.
    fn parse(key: &str) -> Option<Self> {
        let name = key.strip_suffix(".parquet")?.rsplit_once('/')?.1;
        let (times, level) = name.rsplit_once("-n")?.0.rsplit_once("-l")?;
        let (level, version) = level.split_once("-v").unwrap_or((level, ""));
        let resolution_ms = version.split_once("-r").map_or(Ok(0), |(_, resolution)| resolution.parse()).ok()?;
        // Skip the first character, because the start may be negative.
        let border = times.char_indices().skip(1).find(|(_, char)| *char == '-')?.0;
        let start_ms = times[..border].parse().ok()?;
        let end_ms = times[border + 1..].parse().ok()?;
        let span = (start_ms <= end_ms).then_some(BlockSpan { start_ms, end_ms })?;
        Some(Self { span, level: level.parse().ok()?, resolution_ms, owner: owner_of(key)? })
    }
}

/// Returns whether `of` makes `file` redundant, because it was compacted from `file` or a later leader wrote it from
/// the same samples.
///
/// Two files of one block with different contents are both kept: a cluster restored from a backup has one file from the
/// backup and one with the later samples. An imported file is always kept because its fate is unknown, and queries
/// deduplicate overlapping files. A shard supersedes nothing, because its job may not have written the others.
fn supersedes(of: &FileEntry, file: &FileEntry) -> bool {
    if file.is_imported() || of.is_shard() || of.resolution_ms != file.resolution_ms {
        return false;
    }
    let samples = |file: &FileEntry| (file.rows, file.samples, file.min_ts, file.max_ts);
    let is_later = of.level == file.level && of.span() == file.span() && file.owner.precedes(of.owner);
    (of.level > file.level && of.covers(file.span())) || (is_later && samples(of) == samples(file))
}

/// Leaves out the superseded raw files and their downsampled files. A downsampled file whose raw file has expired always
/// stays, because a later file of its time has only the samples that arrived since.
fn without_superseded(found: &[FileEntry]) -> Vec<FileEntry> {
    let is_superseded = |file: &&FileEntry| file.resolution_ms == 0 && found.iter().any(|of| supersedes(of, file));
    let superseded: Vec<_> = found.iter().filter(is_superseded).collect();
    let is_kept = |file: &&FileEntry| !superseded.iter().any(|raw| raw.key == file.key || file.is_copy_of(raw));
    found.iter().filter(is_kept).cloned().collect()
}

impl Catalog {
    /// Builds a manifest with the given version and without a leader from the tenant's data files.
    pub(super) async fn manifest_of_files(&self, tenant: &TenantId, version: u64) -> Result<Manifest, CommitError> {
        let mut found = Vec::<FileEntry>::new();
        let mut retired = Vec::new();
        for key in self.bucket.list(&format!("{}/data", folder(tenant, self.partition))).await? {
            let Some(named) = Named::parse(&key) else { continue };
            let Some(entry) = self.entry_of(key.clone(), named, version).await? else {
                // The remains of this file exist nowhere else. If the manifest did not mention it, the next leader
                // would delete it.
                retired.push(Retired { key, since_ms: Retired::NEVER_DELETED });
                continue;
            };
            found.push(entry);
        }

        let mut files = without_superseded(&found);
        // It is no longer known whether a file had its whole block, so let the head seal whatever it still has of that
        // block again.
        files.iter_mut().for_each(FileEntry::narrow);
        files.sort_by_key(|file| (file.start_ms, file.level, file.owner.term, file.owner.node));
        let downsampled = files.extract_if(.., |file| file.resolution_ms > 0).collect();
        Ok(Manifest { version, files, downsampled, retired, ..Manifest::empty(tenant, self.partition) })
    }

    /// Builds the manifest entry of a data file from its index. Logs an error and returns `None` if the file itself is
    /// corrupt.
    async fn entry_of(
        &self,
        key: String,
        Named { span, level, resolution_ms, owner }: Named,
        read_at_version: u64,
    ) -> Result<Option<FileEntry>, CommitError> {
        let BlockSpan { start_ms, end_ms } = span;
        let (index, index_bytes) = match self.read_or_make_index(&key).await {
            Err(CommitError::Read(error @ ReadError::DataFile { .. })) => {
                error!(%error, start_ms, end_ms, "samples are lost: a data file is damaged, and its index and manifest are lost. The file is left where it is");
                return Ok(None);
            }
            found => found?,
        };

        let span = if is_imported(&key) { imported_span(index.max_ts) } else { span };
        Ok(Some(FileEntry {
            key,
            start_ms: span.start_ms,
            end_ms: span.end_ms,
            min_ts: index.min_ts,
            max_ts: index.max_ts,
            level,
            rows: index.len() as u64,
            samples: index.file.samples,
            bytes: index.file.bytes,
            index_bytes,
            crc: index.file.crc,
            owner,
            read_at_version,
            resolution_ms,
        }))
    }

    /// Returns the index of a data file and the size of its object. A missing or corrupt index is rebuilt from the file
    /// and written back.
    async fn read_or_make_index(&self, data_key: &str) -> Result<(Index, u64), CommitError> {
        let key = index_key(data_key);
        match self.bucket.get(&key).await {
            Err(ObjectError::NotFound { .. }) => {}
            read => {
                let bytes = read?;
                let len = bytes.len() as u64;
                if let Some(index) = run_blocking(move || Ok(Index::open(&bytes).ok())).await? {
                    return Ok((index, len));
                }
            }
        }

        let index = index_of(&self.bucket, data_key).await?;
        let (index, bytes) = run_blocking(move || {
            let bytes = Bytes::from(index.encode());
            Ok((index, bytes))
        })
        .await?;

        let len = bytes.len() as u64;
        self.bucket.put(&key, bytes).await?;
        Ok((index, len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datafile::FileSummary;
    use crate::keys::{compacted_key, downsampled_key, process_key};
    use crate::manifest::data_key;
    use crate::seal::file_entry;
    use crate::test_node::{PARTITION, owner, tenant};

    #[test]
    fn a_downsampled_file_is_superseded_only_together_with_its_raw_file() {
        let with_copy = |level| {
            let span = BlockSpan::new(0, 100);
            let key = compacted_key(&tenant(), PARTITION, span, level, owner(1), 1);
            let summary = FileSummary { rows: 1, samples: 1, bytes: 1, crc: 0, times: None, index: Vec::new() };
            let raw = FileEntry { level, ..file_entry(key.clone(), span, owner(1), 1, &summary) };
            [raw.clone(), FileEntry { key: downsampled_key(&key, 10), resolution_ms: 10, ..raw }]
        };
        let found = [with_copy(0), with_copy(1)].concat();
        assert_eq!(without_superseded(&found), found[2..]);
        assert_eq!(without_superseded(&found[1..]), found[1..]);
    }

    #[test]
    fn names_of_data_files_round_trip() {
        for (start_ms, end_ms) in [(0, 100), (-200, -100), (-100, 0)] {
            let named = Named {
                span: BlockSpan { start_ms, end_ms },
                level: 3,
                resolution_ms: 0,
                owner: WriterTerm { node: 12, term: 7 },
            };
            let key = data_key(&tenant(), PARTITION, named.span, named.level, named.owner);
            assert_eq!(Named::parse(&key), Some(named), "{key}");
            assert_eq!(Named::parse(&process_key(&key, 0xab)), Some(named), "{key}");
        }
        let joined =
            compacted_key(&tenant(), PARTITION, BlockSpan::new(0, 100), 1, WriterTerm { node: 12, term: 7 }, 345);
        assert_eq!(joined, "v1/anonymous/00007/data/0-100-l1-v345-n12-t7.parquet");
        let owner = WriterTerm { node: 12, term: 7 };
        assert_eq!(
            Named::parse(&joined),
            Some(Named { span: BlockSpan::new(0, 100), level: 1, resolution_ms: 0, owner })
        );
        assert_eq!(
            process_key(&joined, 0xab),
            "v1/anonymous/00007/data/0-100-l1-v345-p00000000000000ab-n12-t7.parquet"
        );
        let downsampled = downsampled_key(&joined, 300_000);
        assert_eq!(downsampled, "v1/anonymous/00007/data/0-100-l1-v345-r300000-n12-t7.parquet");
        assert_eq!(Named::parse(&downsampled).map(|named| named.resolution_ms), Some(300_000));
        for other in
            ["v1/a/00001/data/0-1-l0-n1-t1.idx", "v1/a/00001/data/x.parquet", "v1/a/00001/data/2-1-l0-n1-t1.parquet"]
        {
            assert_eq!(Named::parse(other), None, "{other}");
        }
    }
}
