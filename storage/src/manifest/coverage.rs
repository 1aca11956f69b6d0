//! Finds the blocks of a head that the files of a manifest already have.

use pharos_model::{BlockSpan, TimestampMs};

use super::{FileEntry, Manifest, imported_span};

impl Manifest {
    /// Returns whether a file of at least this level covers the span.
    pub fn covers(&self, span: BlockSpan, level: u8) -> bool {
        let covers = |file: &FileEntry| file.covers(span) && (file.span() == span || !file.is_partial());
        self.files.iter().any(|file| file.level >= level && covers(file))
    }

    /// Returns whether a block cannot be added as an ordinary file, because another file has its time or its key.
    pub(crate) fn is_taken(&self, span: BlockSpan, key: &str) -> bool {
        self.covers(span, 0) || self.files.iter().any(|file| file.key == key)
    }

    /// Returns the time before which the head's samples have been sealed. Blocks are sealed in order, so an earlier
    /// block without a file was empty, deleted or expired. Imported files say nothing about the head.
    pub fn sealed_until_ms(&self) -> Option<TimestampMs> {
        // A backup has no leader, and its last files have only a part of their blocks.
        let end_ms = |file: &FileEntry| if self.leader.is_some() { file.end_ms } else { file.max_ts.saturating_add(1) };
        self.all_files().filter(|file| !file.is_imported()).map(end_ms).max()
    }

    /// Returns the time before which the writer of the data files had closed its head. Unlike
    /// [`Self::sealed_until_ms`], it leaves out the files of a backup, whose blocks the head may since have added to.
    pub(crate) fn complete_until_ms(&self) -> Option<TimestampMs> {
        // A compacted file needs such a span too, because a release may have narrowed it, or it may be a substitute.
        let is_complete = |file: &&FileEntry| self.leader.is_some() && !file.is_imported() && file.has_block_span();
        self.all_files().filter(is_complete).map(|file| file.end_ms).max()
    }

    /// Returns the end of the last compacted file. A sealer before protocol version 9 takes every block within such a
    /// file as stored, whatever its seal interval, so a head must be closed up to there.
    pub(crate) fn compacted_until_ms(&self) -> Option<TimestampMs> {
        // The span of a substitute is too short for any block.
        let has_blocks =
            |file: &&FileEntry| file.level > 0 && !file.is_imported() && file.span() != imported_span(file.max_ts);
        self.files.iter().filter(has_blocks).map(|file| file.end_ms).max()
    }
}
