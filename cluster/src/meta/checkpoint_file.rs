//! The checkpoint files of the metadata group. Each holds the content and the Raft position under one checksum. The
//! layout is in `docs/format/metadata.md`.
//!
//! The newest file is `checkpoint`, and the one before it is `checkpoint.previous`. The Raft log is retained back to
//! the previous checkpoint, so either file is sufficient. A corrupt file is kept with the extension `.damaged`.

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use pharos_fs::{FileSystem, is_lost, read_all, replace};
use tracing::error;

use crate::state_machine::CheckpointError;

const MAGIC: &[u8; 8] = b"PHARMETA";
const VERSION: u32 = 1;
const HEAD_BYTES: usize = 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub raft_state: Bytes,
    pub content: Bytes,
}

/// Writes a new checkpoint and verifies it by reading it back, because the Raft log is purged next.
pub(super) fn write(
    fs: &dyn FileSystem,
    path: &Path,
    raft_state: &[u8],
    content: &[u8],
) -> Result<(), CheckpointError> {
    let fresh = path.with_extension("fresh");
    replace(fs, &fresh, &encode(raft_state, content))?;
    match read(fs, &fresh)? {
        Some(found) if found.raft_state == raft_state && found.content == content => {}
        _ => return Err(CheckpointError::Damaged { reason: "it reads back differently".to_owned() }),
    }

    match fs.rename(path, &previous(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        // A crash between the two renames leaves only the previous checkpoint, which is sufficient together with the
        // Raft log.
        _ => fs.rename(&fresh, path)?,
    }
    Ok(fs.sync_dir(path.parent().unwrap_or(path))?)
}

fn previous(path: &Path) -> PathBuf {
    path.with_extension("previous")
}

/// Returns the newest intact checkpoint, or `None` if there is none.
pub(super) fn newest(fs: &dyn FileSystem, path: &Path) -> Result<Option<Checkpoint>, CheckpointError> {
    for (path, aside) in [(path, "damaged"), (&previous(path), "previous-damaged")] {
        match read(fs, path) {
            Ok(None) => {}
            Err(CheckpointError::Damaged { reason }) => {
                let aside = path.with_extension(aside);
                error!(reason, path = %aside.display(), "renamed a damaged checkpoint of the metadata, using an older one and the WAL. Check the disk");
                fs.rename(path, &aside)?;
                fs.sync_dir(path.parent().unwrap_or(path))?;
            }
            found => return found,
        }
    }
    Ok(None)
}

/// Reads a checkpoint file. Returns `None` if it does not exist.
fn read(fs: &dyn FileSystem, path: &Path) -> Result<Option<Checkpoint>, CheckpointError> {
    let file = match fs.open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let bytes = match read_all(&*file) {
        Ok(bytes) => Bytes::from(bytes),
        Err(error) if is_lost(&error) => return Err(CheckpointError::Damaged { reason: error.to_string() }),
        Err(error) => return Err(error.into()),
    };
    let reason = || format!("{} has a wrong checksum", path.display());
    let (version, found) = decode(bytes).ok_or_else(|| CheckpointError::Damaged { reason: reason() })?;
    if version != VERSION {
        let path = path.to_owned();
        return Err(CheckpointError::Version { path, version });
    }
    Ok(Some(found))
}

fn encode(raft_state: &[u8], content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_BYTES + raft_state.len() + content.len());
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(raft_state.len() as u32).to_le_bytes());
    out.extend_from_slice(raft_state);
    out.extend_from_slice(content);
    let checksum = crc32fast::hash(&out);
    out[12..16].copy_from_slice(&checksum.to_le_bytes());
    out
}

/// Decodes a checkpoint and returns it with its format version. For an unknown version, only the version number is
/// meaningful.
fn decode(bytes: Bytes) -> Option<(u32, Checkpoint)> {
    let head = bytes.get(..HEAD_BYTES)?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&head[..12]);
    hasher.update(&[0; 4]);
    hasher.update(&bytes[16..]);
    let mut numbers = &head[8..];
    let version = numbers.get_u32_le();
    let checksum = numbers.get_u32_le();
    let len = numbers.get_u32_le() as usize;
    if &head[..8] != MAGIC || checksum != hasher.finalize() {
        return None;
    }
    let mut rest = bytes.slice(HEAD_BYTES..);
    if len > rest.len() {
        return None;
    }
    let raft_state = rest.split_to(len);
    Some((version, Checkpoint { raft_state, content: rest }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_round_trip() {
        let found = decode(Bytes::from(encode(b"position", b"content"))).unwrap();
        let whole = Checkpoint { raft_state: Bytes::from("position"), content: Bytes::from("content") };
        assert_eq!(found, (VERSION, whole));
    }

    #[test]
    fn a_flipped_bit_or_a_cut_anywhere_is_noticed() {
        let whole = encode(b"position", b"content");
        for at in 0..whole.len() {
            for bit in 0..8 {
                let mut damaged = whole.clone();
                damaged[at] ^= 1 << bit;
                assert_eq!(decode(Bytes::from(damaged)), None, "bit {bit} of byte {at}");
            }
            assert_eq!(decode(Bytes::copy_from_slice(&whole[..at])), None, "cut at {at}");
        }
    }
}
