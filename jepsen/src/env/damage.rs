//! Corrupts files of a stopped node or of the object store, to simulate a disk that returns different bytes than were
//! written.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The files to corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Files {
    /// The newest checkpoint of each partition.
    Checkpoints,
    /// The newest WAL segment.
    Log,
    /// All chunk files.
    Chunks,
    /// The newest manifest of each partition in the object store.
    Manifests,
}

/// Changes one byte in each of the selected files, and returns their number. `root` is a node's storage path or the
/// root of the object store.
pub fn damage(root: &Path, files: Files) -> Result<usize> {
    let found: Vec<_> = match files {
        Files::Checkpoints => {
            let newest = |dir: PathBuf| Ok(entries(&dir, ".checkpoint")?.pop());
            let newest = entries(&root.join("head"), "")?.into_iter().map(newest).collect::<Result<Vec<_>>>()?;
            newest.into_iter().flatten().collect()
        }
        Files::Log => {
            // Spare segments are excluded, because they sort after the segments in use.
            let mut segments = entries(&root.join("cluster/log"), ".seg")?;
            segments.retain(|path| !path.to_string_lossy().contains("spare"));
            segments.pop().into_iter().collect()
        }
        Files::Chunks => {
            let mut found = Vec::new();
            for partition in entries(&root.join("head"), "")? {
                for generation in entries(&partition, "")?.into_iter().filter(|path| path.is_dir()) {
                    found.extend(entries(&generation, ".chunks")?);
                }
            }
            found
        }
        Files::Manifests => {
            let mut newest = Vec::new();
            for tenant in entries(&root.join("v1"), "")?.into_iter().filter(|path| path.is_dir()) {
                for partition in entries(&tenant, "")? {
                    newest.extend(entries(&partition.join("manifests"), ".json")?.pop());
                }
            }
            newest
        }
    };
    found.iter().try_for_each(|path| change_byte(path).with_context(|| path.display().to_string()))?;
    Ok(found.len())
}

/// Returns the entries of a directory whose names end with `end`, sorted by name.
fn entries(dir: &Path, end: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        found.push(entry?.path());
    }
    found.retain(|path| path.to_string_lossy().ends_with(end));
    found.sort_unstable();
    Ok(found)
}

/// Changes the byte in the middle of the written data. Trailing zeros are ignored, because files are preallocated.
fn change_byte(path: &Path) -> Result<()> {
    let mut bytes = fs::read(path)?;
    let written = bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
    if let Some(byte) = bytes[..written].get_mut(written / 2) {
        // Increment the byte, because a second bit flip would undo the first.
        *byte = byte.wrapping_add(1);
    }
    Ok(fs::write(path, bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which files of a typical node are corrupted for `files`.
    fn damaged(files: Files) -> Vec<&'static str> {
        const NAMES: [&str; 11] = [
            "head/0000/0000000000000001-00000001.checkpoint",
            "head/0000/0000000000000002-00000001.checkpoint",
            "head/0000/chunks-00000001/00000001.chunks",
            "head/0001/0000000000000001-00000001.checkpoint",
            "head/0001/chunks-00000001/00000001.chunks",
            "cluster/log/00000000000000000001.seg",
            "cluster/log/00000000000000000002.seg",
            "cluster/log/spare-0.seg",
            "v1/anonymous/00001/manifests/00000000000000000001-00-n1-t1.json",
            "v1/anonymous/00001/manifests/00000000000000000002-00-n1-t1.json",
            "v1/cluster.json",
        ];
        let root = tempfile::tempdir().unwrap();
        let whole = [1, 2, 3, 0, 0, 0];
        for name in NAMES {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, whole).unwrap();
        }
        let count = damage(root.path(), files).unwrap();
        let changed: Vec<_> =
            NAMES.into_iter().filter(|name| fs::read(root.path().join(name)).unwrap() != whole).collect();
        assert_eq!(changed.len(), count);
        changed
    }

    #[test]
    fn the_newest_written_files_are_damaged() {
        assert_eq!(
            damaged(Files::Checkpoints),
            ["head/0000/0000000000000002-00000001.checkpoint", "head/0001/0000000000000001-00000001.checkpoint"]
        );
        assert_eq!(damaged(Files::Log), ["cluster/log/00000000000000000002.seg"]);
        assert_eq!(damaged(Files::Chunks).len(), 2);
        let manifest = "v1/anonymous/00001/manifests/00000000000000000002-00-n1-t1.json";
        assert_eq!(damaged(Files::Manifests), [manifest]);
    }
}
