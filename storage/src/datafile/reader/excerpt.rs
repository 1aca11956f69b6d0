//! Keeps the few rows that a selection reads from a file, in place of their pages.
//!
//! A page holds thousands of short series. A selector over months needs a handful from each of hundreds of pages, which
//! no cache of pages can hold. The decoded rows are far smaller, and serve every later query with that selector.
//!
//! Invariant: an excerpt has what the file has. Tombstones and overlapping files apply to its rows as to any others.

use std::sync::Arc;

use pharos_model::TimeRange;

use super::super::excerpt::Excerpt;
use super::super::page_cache::{Derived, PageCache};
use super::super::schema::SampleColumn;
use super::RowReader;
use crate::disk_cache::Piece;
use crate::read::{RESOLUTIONS_MS, SampleColumns};

/// Rows with more samples take longer to decode than their pages take to open.
const SAMPLES_MAX: usize = 8_192;
/// The pages must have this many times as many rows as the excerpt.
const PAGE_ROWS_PER_ROW_MIN: usize = 8;

#[derive(Debug, Default)]
pub(super) enum ExcerptUse {
    #[default]
    None,
    /// The reader needs no pages.
    Cached(Arc<Excerpt>),
    /// The excerpt is offered to the cache once its last row has been read.
    Recording { excerpt: Box<Excerpt>, rows: usize, piece: Piece, spans_file: bool, cache: Arc<PageCache> },
}

impl RowReader {
    /// Takes ascending `rows` from the cache or records them for it, if they are a small part of their pages. Until
    /// [`Self::forget_excerpt`], the caller may read only these rows, and only in this range.
    pub(crate) fn use_excerpt(&mut self, cache: &Arc<PageCache>, rows: &[u32], range: TimeRange) {
        if rows.len() > SAMPLES_MAX || !self.suits_excerpt(rows, range) {
            return;
        }
        let piece = self.excerpt_piece(rows, range);
        let spans_file = range.contains(self.file.index().min_ts) && range.contains(self.file.index().max_ts);
        self.excerpt = match cache.excerpt(piece) {
            Some(excerpt) => ExcerptUse::Cached(excerpt),
            None => ExcerptUse::Recording {
                excerpt: Box::default(),
                rows: rows.len(),
                piece,
                spans_file,
                cache: Arc::clone(cache),
            },
        };
    }

    /// Makes the reader use pages again.
    pub(crate) fn forget_excerpt(&mut self) {
        if matches!(std::mem::take(&mut self.excerpt), ExcerptUse::Cached(_)) {
            self.fetched = Default::default();
        }
    }

    fn suits_excerpt(&self, rows: &[u32], range: TimeRange) -> bool {
        let pages = self.file.index().pages(SampleColumn::Timestamps);
        let mut last_page = None;
        let mut page_rows = 0;
        let mut samples = 0;
        for &row in rows {
            samples += self.floats_within(row, range);
            if samples > SAMPLES_MAX || !self.reads_plain_floats(row) {
                return false;
            }
            let page = self.file.page_of(SampleColumn::Timestamps, row).page;
            if last_page.replace(page) != Some(page) {
                page_rows += pages[page].rows as usize;
            }
        }
        rows.len() * PAGE_ROWS_PER_ROW_MIN <= page_rows
    }

    /// Returns a key that stays the same while a moving range includes the whole file.
    fn excerpt_piece(&self, rows: &[u32], range: TimeRange) -> Piece {
        let index = self.file.index();
        // The first window of a downsampled file begins before the first sample that the file stores.
        let first_ms = index.min_ts.saturating_sub(RESOLUTIONS_MS[RESOLUTIONS_MS.len() - 1]);
        let key = [self.aggregate_key(), range.start_ms.max(first_ms), range.end_ms.min(index.max_ts)];
        self.file.derived_piece(
            Derived::Excerpt,
            &Vec::from_iter(key.into_iter().chain(rows.iter().copied().map(i64::from))),
        )
    }
}

impl ExcerptUse {
    /// Records a row that has just been appended to `out`, where it begins at `start`.
    pub(super) fn record(&mut self, row: u32, out: &SampleColumns, start: usize) {
        let Self::Recording { excerpt, rows, piece, spans_file, cache } = self else { return };
        // The sizes of partly read rows were only estimated.
        if excerpt.samples() + out.ts.len() - start > 2 * SAMPLES_MAX {
            *self = Self::None;
            return;
        }
        excerpt.push(row, out, start);
        if excerpt.rows() == *rows {
            // A clone has no spare capacity.
            let excerpt = Excerpt::clone(excerpt);
            // A range that cuts through the file has usually moved on by the next query.
            if *spans_file || cache.admits(*piece, excerpt.memory_bytes()) {
                cache.keep_excerpt(*piece, excerpt.memory_bytes(), excerpt);
            }
            *self = Self::None;
        }
    }

    /// Returns the memory that the cache does not account for.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::None | Self::Cached(_) => 0,
            Self::Recording { excerpt, .. } => excerpt.memory_bytes(),
        }
    }
}
