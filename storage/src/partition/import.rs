//! Receives a Raft snapshot piece by piece and writes it to disk, alongside the current state. Layout:
//! `docs/format/head-snapshot.md`.
//!
//! Chunk files are written to a separate directory as they arrive. The snapshot has no effect until the partition
//! installs it, and its files are removed if it is dropped before that.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pharos_fs::{File, FileSystem};
use tracing::warn;

use super::PartitionOptions;
use super::checkpoint::{self, SECTION_CHECKPOINT, SECTION_SEGMENT, SegmentRecord, TRANSFER_MAGIC};
use super::memory::CHECKPOINT_EXPANSION;
use super::restore::{decode, invalid, restore};
use super::sections::{Part, SectionStream};
use super::state::State;
use crate::chunk::files::segment_path;
use crate::copy_budget::CopyCharge;

/// A Raft snapshot that is being received.
#[derive(Debug)]
pub struct Import {
    sections: SectionStream,
    arrived: ReceivedSections,
    pub(super) generation: u32,
    /// Set once the whole snapshot has arrived and is verified.
    pub(super) state: Option<State>,
    /// Covers the checkpoint and then the heads, which the memory guard counts only once they are installed.
    charge: CopyCharge,
}

/// The sections received so far. Dropping this removes their files unless the snapshot was installed.
#[derive(Debug)]
struct ReceivedSections {
    files: Arc<dyn FileSystem>,
    options: PartitionOptions,
    chunks: PathBuf,
    is_installed: bool,
    checkpoint: Vec<u8>,
    /// The chunk files of the checkpoint that have not arrived yet, in reverse order.
    awaited: Vec<SegmentRecord>,
    /// The chunk file being received and its current length.
    open: Option<(Arc<dyn File>, u64)>,
}

impl Import {
    /// Starts an import. `chunks` must be an empty directory of its own, and `generation` must be unused.
    pub(super) fn new(
        files: Arc<dyn FileSystem>,
        options: PartitionOptions,
        chunks: PathBuf,
        generation: u32,
        charge: CopyCharge,
    ) -> Self {
        let arrived = ReceivedSections {
            files,
            options,
            chunks,
            is_installed: false,
            checkpoint: Vec::new(),
            awaited: Vec::new(),
            open: None,
        };
        Self { sections: SectionStream::new(TRANSFER_MAGIC), arrived, generation, state: None, charge }
    }

    /// Processes the next bytes of the snapshot, which may be split at any point.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let arrived = &mut self.arrived;
        self.sections.feed(bytes, |kind, part| arrived.take(kind, part))?;
        self.charge.resize(arrived.checkpoint.len());
        Ok(())
    }

    /// Verifies that the snapshot is complete and makes it durable.
    pub fn finish(&mut self) -> io::Result<()> {
        let arrived = &self.arrived;
        if !self.sections.is_over() || !arrived.awaited.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the Raft snapshot is truncated"));
        }
        arrived.files.sync_dir(&arrived.chunks)?;
        if let Some(dir) = arrived.chunks.parent() {
            arrived.files.sync_dir(dir)?;
        }
        self.charge.resize(arrived.checkpoint.len() * (1 + CHECKPOINT_EXPANSION));
        let decoded = decode(&arrived.checkpoint, &arrived.options)?;
        let (state, _) = restore(&*arrived.files, &arrived.options, arrived.chunks.clone(), decoded)?;
        state.files.list().iter().try_for_each(|segment| segment.check())?;
        self.arrived.checkpoint = Vec::new();
        self.charge.resize(state.charged_bytes() as usize);
        self.state = Some(state);
        Ok(())
    }

    /// Transfers ownership of the files to the partition.
    pub(super) fn keep(&mut self) {
        self.arrived.is_installed = true;
    }
}

impl ReceivedSections {
    fn take(&mut self, kind: u8, part: Part<'_>) -> io::Result<()> {
        match (kind, part) {
            (SECTION_CHECKPOINT, Part::Begin(_)) if self.checkpoint.is_empty() => Ok(()),
            (SECTION_CHECKPOINT, Part::Bytes(bytes)) => {
                self.checkpoint.extend_from_slice(bytes);
                Ok(())
            }
            (SECTION_CHECKPOINT, Part::End) => {
                self.awaited = checkpoint::decode_segment_list(&self.checkpoint).map_err(invalid)?;
                self.awaited.reverse();
                Ok(())
            }
            (SECTION_SEGMENT, Part::Begin(len)) => self.begin_segment(len),
            (SECTION_SEGMENT, Part::Bytes(bytes)) => {
                let (file, at) = self.open.as_mut().expect("a section has begun");
                file.write_all_at(bytes, *at)?;
                *at += bytes.len() as u64;
                Ok(())
            }
            (SECTION_SEGMENT, Part::End) => self.open.take().map_or(Ok(()), |(file, _)| file.sync_data()),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the sections of the Raft snapshot are out of order")),
        }
    }

    fn begin_segment(&mut self, len: u64) -> io::Result<()> {
        let record = self.awaited.pop().filter(|record| record.len as u64 == len);
        let Some(record) = record else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the chunk files of the Raft snapshot do not match its checkpoint",
            ));
        };
        let file = self.files.open_or_create(&segment_path(&self.chunks, record.id))?;
        file.set_len(0)?;
        self.open = Some((file, 0));
        Ok(())
    }
}

impl Drop for ReceivedSections {
    fn drop(&mut self) {
        if self.is_installed {
            return;
        }
        if let Err(error) = self.files.remove_dir_all(&self.chunks) {
            warn!(path = %self.chunks.display(), %error, "cannot remove an incomplete Raft snapshot, it is removed on the next start");
        }
    }
}
