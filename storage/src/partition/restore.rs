//! Restores the state of a partition from a local checkpoint or a received Raft snapshot.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use pharos_fs::FileSystem;
use pharos_model::binary::Malformed;

use super::PartitionOptions;
use super::checkpoint::{self, DecodedCheckpoint};
use super::state::State;
use crate::chunk::chunk_file::ChunkFile;
use crate::chunk::files::{ChunkFiles, segment_path};

pub(super) fn decode(bytes: &[u8], options: &PartitionOptions) -> io::Result<DecodedCheckpoint> {
    checkpoint::decode(bytes, options.head()).map_err(invalid)
}

/// Restores the state of a checkpoint whose chunk files are in `chunks`, without verifying or modifying those files.
pub(super) fn restore(
    files: &dyn FileSystem,
    options: &PartitionOptions,
    chunks: PathBuf,
    decoded: DecodedCheckpoint,
) -> io::Result<(State, Bytes)> {
    let capacity = options.segment_bytes_max;
    let segments: Vec<_> = decoded
        .segments
        .into_iter()
        .map(|record| {
            let path = segment_path(&chunks, record.id);
            let segment = ChunkFile::reopen(files, record.id, path, capacity, record.len)?;
            Ok((segment, record.coverage))
        })
        .collect::<io::Result<_>>()?;
    let files = ChunkFiles::restore(chunks, capacity, segments, decoded.next_segment);
    Ok((State::restore(decoded.heads, decoded.late, decoded.refs, files, options.head()), decoded.raft_state))
}

pub(super) fn invalid(malformed: Malformed) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, malformed)
}
