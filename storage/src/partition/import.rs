//! A copy from another node on its way to the disk, piece by piece, beside what the partition has. Layout: `docs/format/head-snapshot.md`.
//!
//! Its chunk files are written as they come, to a folder of their own. Nothing counts before the partition installs it; given up before
//! that, it takes its files away.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pharos_fs::{File, FileSystem};
use tracing::warn;

use super::PartitionOptions;
use super::checkpoint::{self, SECTION_CHECKPOINT, SECTION_SEGMENT, SegmentRecord, TRANSFER_MAGIC};
use super::restore::{decode, invalid, restore};
use super::sections::{Part, SectionStream};
use super::state::State;
use crate::chunk::files::segment_path;

/// What has come of a copy.
#[derive(Debug)]
pub struct Import {
    sections: SectionStream,
    arrived: ReceivedSections,
    pub(super) generation: u32,
    /// Once all of it has come and was found whole.
    pub(super) state: Option<State>,
}

/// Sections as they come. Takes its files away when it is dropped, unless they are in use.
#[derive(Debug)]
struct ReceivedSections {
    files: Arc<dyn FileSystem>,
    options: PartitionOptions,
    chunks: PathBuf,
    is_installed: bool,
    checkpoint: Vec<u8>,
    /// Chunk files that the checkpoint lists, the next one last.
    awaited: Vec<SegmentRecord>,
    /// The chunk file that comes, and how far it has.
    open: Option<(Arc<dyn File>, u64)>,
}

impl Import {
    /// `chunks` is an empty folder for it alone, of a `generation` that nothing else has.
    pub(super) fn new(files: Arc<dyn FileSystem>, options: PartitionOptions, chunks: PathBuf, generation: u32) -> Self {
        let arrived = ReceivedSections {
            files,
            options,
            chunks,
            is_installed: false,
            checkpoint: Vec::new(),
            awaited: Vec::new(),
            open: None,
        };
        Self { sections: SectionStream::new(TRANSFER_MAGIC), arrived, generation, state: None }
    }

    /// Takes the next bytes, cut anywhere.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let arrived = &mut self.arrived;
        self.sections.feed(bytes, |kind, part| arrived.take(kind, part))
    }

    /// All has come: checks that, and makes it durable.
    pub fn finish(&mut self) -> io::Result<()> {
        let arrived = &self.arrived;
        if !self.sections.is_over() || !arrived.awaited.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "a part of the copy did not come"));
        }
        arrived.files.sync_dir(&arrived.chunks)?;
        if let Some(dir) = arrived.chunks.parent() {
            arrived.files.sync_dir(dir)?;
        }
        let decoded = decode(&arrived.checkpoint, &arrived.options)?;
        let (state, _) = restore(&*arrived.files, &arrived.options, arrived.chunks.clone(), decoded)?;
        state.files.list().iter().try_for_each(|segment| segment.check())?;
        self.state = Some(state);
        self.arrived.checkpoint = Vec::new();
        Ok(())
    }

    /// Its files belong to the partition now.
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
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "sections of a copy in a wrong order")),
        }
    }

    fn begin_segment(&mut self, len: u64) -> io::Result<()> {
        let record = self.awaited.pop().filter(|record| record.len as u64 == len);
        let Some(record) = record else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "chunk files of a copy differ from its checkpoint"));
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
            warn!(path = %self.chunks.display(), %error, "cannot remove an unfinished copy, the next start does");
        }
    }
}
