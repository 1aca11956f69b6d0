//! The pages that a reader holds for its next rows, either as they were fetched or from the page cache.

use std::sync::Arc;

use bytes::Bytes;

use super::super::page::DecompressedPage;
use super::super::page::values::Values;
use super::super::page_cache::{CachedPage, PageCache};
use super::super::schema::SampleColumn;
use super::RowReader;
use super::excerpt::ExcerptUse;

/// A read of more pages than this is a scan. It bypasses the cache, so that it neither flushes it nor pins much of it.
const CACHED_PAGES_MAX: usize = 16;

#[derive(Debug)]
pub(super) enum HeldPage {
    Compressed(Bytes),
    Cached(CachedPage),
    /// An excerpt has the selected rows of this page.
    Excerpted,
}

impl HeldPage {
    /// Returns the memory that the cache does not account for.
    pub(super) fn own_bytes(&self) -> usize {
        match self {
            Self::Compressed(bytes) => bytes.len(),
            Self::Cached(_) | Self::Excerpted => 0,
        }
    }
}

impl RowReader {
    /// Stores pages that [`super::DataFile::fetch`] has fetched and verified.
    pub(crate) fn fetch_pages(&mut self, pages: Vec<(SampleColumn, usize, Bytes)>) {
        for (column, page, bytes) in pages {
            self.fetched[column as usize].insert(page, HeldPage::Compressed(bytes));
        }
    }

    /// Takes those of the `missing` pages that `cache` has, and removes them from the list. The others are offered to
    /// the cache once they are decompressed.
    pub(crate) fn take_cached(&mut self, cache: Option<&Arc<PageCache>>, missing: &mut Vec<(SampleColumn, usize)>) {
        if matches!(self.excerpt, ExcerptUse::Cached(_)) {
            for (column, page) in missing.drain(..) {
                self.fetched[column as usize].insert(page, HeldPage::Excerpted);
            }
        }
        if missing.is_empty() {
            return;
        }
        self.cache = cache.filter(|_| missing.len() <= CACHED_PAGES_MAX).cloned();
        let Some(cache) = &self.cache else { return };
        missing.retain(|&(column, page)| {
            let Some(cached) = cache.get(self.file.piece(column, page)) else { return true };
            self.fetched[column as usize].insert(page, HeldPage::Cached(cached));
            false
        });
    }

    /// Returns whether no page that this reader holds has to be decompressed.
    pub(crate) fn holds_only_cached(&self) -> bool {
        self.fetched.iter().flat_map(|pages| pages.values()).all(|page| !matches!(page, HeldPage::Compressed(_)))
    }

    /// Opens a page, which is retained in case its open form is dropped. Earlier pages are discarded, because no later
    /// row needs them.
    pub(super) fn decompressed<V: Values>(
        &mut self,
        column: SampleColumn,
        page: usize,
    ) -> Result<DecompressedPage<V>, String> {
        let held = &mut self.fetched[column as usize];
        held.extract_if(..page, |_, _| true).for_each(drop);

        let invalid = |what: &str| format!("page {page} of {} {what}", column.path());
        let bytes = match held.get(&page).ok_or_else(|| invalid("was not fetched"))? {
            HeldPage::Cached(cached) => return cached.open().ok_or_else(|| invalid("belongs to another column")),
            HeldPage::Compressed(bytes) => bytes.clone(),
            HeldPage::Excerpted => return Err(invalid("was not fetched")),
        };

        let rows = self.file.index().pages(column)[page].rows;
        let mut open = DecompressedPage::new(column, bytes, rows).map_err(|error| error.to_string())?;
        if let Some(cache) = &self.cache {
            cache.offer(self.file.piece(column, page), &mut open);
        }
        Ok(open)
    }
}
