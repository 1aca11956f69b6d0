//! Fetches pages of a data file from the bucket or the disk cache.
//!
//! Invariant: every returned page matches the length and checksum in the index.

use std::sync::Arc;

use bytes::Bytes;

use super::super::page::PageMetadata;
use super::super::schema::SampleColumn;
use super::DataFile;
use crate::disk_cache::{DiskCache, Piece};
use crate::object::{Bucket, GAP_BYTES_MAX};
use crate::read::ReadError;

/// The number of pages that are in memory while a file is copied to the disk cache.
const COPIED_PAGES_MAX: usize = 32;

impl DataFile {
    /// Returns the key of a page in the caches.
    pub(super) fn piece(&self, column: SampleColumn, page: usize) -> Piece {
        Piece { file: self.id, offset: Some(self.index.pages(column)[page].offset) }
    }

    /// Returns the size of the gaps that are fetched along with these pages, because they share a request.
    pub(crate) fn gap_bytes(&self, wanted: &[(SampleColumn, usize)]) -> u64 {
        let mut pages: Vec<_> = wanted.iter().map(|(column, page)| self.index.pages(*column)[*page]).collect();
        pages.sort_unstable_by_key(|page| page.offset);
        let gaps = pages.windows(2).map(|pair| (pair[1].offset - pair[0].offset).saturating_sub(pair[0].len.into()));
        gaps.filter(|gap| *gap <= GAP_BYTES_MAX).sum()
    }

    /// Fetches pages from the bucket.
    pub(crate) async fn fetch(
        &self,
        bucket: &Bucket,
        wanted: Vec<(SampleColumn, usize)>,
    ) -> Result<Vec<(SampleColumn, usize, Bytes)>, ReadError> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }

        let marks = wanted.iter().map(|(column, page)| self.index.pages(*column)[*page]);
        let ranges: Vec<_> = marks.clone().map(|mark| mark.offset..mark.offset + u64::from(mark.len)).collect();
        let parts = bucket.get_ranges(&self.key, &ranges).await?;

        let mut pages = Vec::with_capacity(wanted.len());
        for (((column, page), mark), bytes) in wanted.iter().copied().zip(marks).zip(parts) {
            if !is_intact(&bytes, mark) {
                return Err(self.error(format!("page at {} of column {} is damaged", mark.offset, column.path())));
            }
            pages.push((column, page, bytes));
        }
        Ok(pages)
    }

    /// Fetches pages through the disk cache. Used for queries, which are likely to be repeated.
    pub(crate) async fn fetch_cached(
        &self,
        bucket: &Bucket,
        wanted: Vec<(SampleColumn, usize)>,
    ) -> Result<Vec<(SampleColumn, usize, Bytes)>, ReadError> {
        let Some(disk) = &self.disk else { return self.fetch(bucket, wanted).await };
        let mark = |column, page: usize| self.index.pages(column)[page];
        let piece = |column, page| self.piece(column, page);
        let pieces: Vec<_> = wanted.iter().map(|(column, page)| piece(*column, *page)).collect();

        let mut pages = Vec::with_capacity(wanted.len());
        let mut missing = Vec::new();
        for ((column, page), cached) in wanted.into_iter().zip(disk.get(&pieces).await) {
            match cached {
                Some(bytes) if is_intact(&bytes, mark(column, page)) => pages.push((column, page, bytes)),
                Some(_) => {
                    disk.remove(piece(column, page));
                    missing.push((column, page));
                }
                None => missing.push((column, page)),
            }
        }

        let fetched = self.fetch(bucket, missing).await?;
        disk.offer(fetched.iter().map(|(column, page, bytes)| (piece(*column, *page), bytes.clone())).collect());
        pages.extend(fetched);
        Ok(pages)
    }

    /// Writes all pages to the disk cache, unless it has them intact. Returns their keys.
    pub(crate) async fn copy_pages(&self, bucket: &Bucket, disk: &Arc<DiskCache>) -> Result<Vec<Piece>, ReadError> {
        let mut pages = Vec::new();
        for column in SampleColumn::ALL {
            let stored = self.index.pages(column).iter().enumerate().filter(|(_, mark)| mark.len > 0);
            pages.extend(stored.map(|(page, _)| (column, page)));
        }

        // Neighbouring pages share a request.
        pages.sort_by_key(|(column, page)| self.index.pages(*column)[*page].offset);
        let pieces: Vec<Piece> = pages.iter().map(|(column, page)| self.piece(*column, *page)).collect();

        for (pages, pieces) in pages.chunks(COPIED_PAGES_MAX).zip(pieces.chunks(COPIED_PAGES_MAX)) {
            let mut missing = Vec::new();
            for (cached, &(column, page)) in disk.get(pieces).await.into_iter().zip(pages) {
                if !cached.is_some_and(|bytes| is_intact(&bytes, self.index.pages(column)[page])) {
                    missing.push((column, page));
                }
            }

            for (column, page, bytes) in self.fetch(bucket, missing).await? {
                disk.put(self.piece(column, page), bytes).await;
                if !disk.touch(self.piece(column, page)) {
                    return Err(ReadError::Stopped("the disk cache cannot store a page".to_owned()));
                }
            }
        }
        Ok(pieces)
    }
}

fn is_intact(bytes: &[u8], mark: PageMetadata) -> bool {
    bytes.len() == mark.len as usize && crc32fast::hash(bytes) == mark.crc
}
