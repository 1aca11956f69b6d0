//! Reads the samples of data files series by series, for export.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{LabelSet, Matcher, TimeRange};
use prometheus::Registry;
use roaring::RoaringBitmap;
use tokio::runtime::Handle;

use crate::datafile::FileCache;
use crate::manifest::{FileEntry, Manifest};
use crate::metrics::StorageMetrics;
use crate::object::Bucket;
use crate::read::{CancelCheck, ReadError, SampleSlices, run_blocking};
use crate::select::{SeriesInOrder, open_files};

/// The series and time range to read from a tenant.
#[derive(Clone, Debug)]
pub struct SeriesRequest {
    /// A series is read if it satisfies all matchers of any set. Without any sets, all series are read.
    pub matcher_sets: Vec<Vec<Matcher>>,
    /// Samples outside this range are omitted.
    pub range: TimeRange,
}

/// A cursor over the series of all partitions in label order, each with the samples that a query would read. It holds
/// the indexes of the files, one or two pages per file, and one series in memory.
#[derive(Debug)]
pub struct StoredSeries(SeriesInOrder);

impl StoredSeries {
    /// Opens `files`, which are grouped by manifest and in manifest order. Downsampled files are read like any other
    /// file.
    pub async fn open(
        bucket: &Bucket,
        files: Vec<(Arc<Manifest>, Vec<FileEntry>)>,
        request: SeriesRequest,
    ) -> Result<Self, ReadError> {
        let metrics = StorageMetrics::register(&Registry::new()).expect("a registry of its own has no other metrics");
        let cache = FileCache::new(0, metrics);
        let mut opened = Vec::new();
        for (manifest, entries) in files {
            opened.extend(open_files(bucket, &cache, &manifest, entries).await?);
        }

        let bucket = bucket.clone();
        let runtime = Handle::current();
        run_blocking(move || {
            let SeriesRequest { matcher_sets, range } = request;
            let all = [Vec::new()];
            let matcher_sets = if matcher_sets.is_empty() { &all[..] } else { &matcher_sets };

            let mut chosen = Vec::new();
            for file in opened {
                let index = file.file.index();
                let mut rows = RoaringBitmap::new();
                for matchers in matcher_sets {
                    rows.extend(index.select_for(matchers, range, &CancelCheck::default())?);
                }
                if !rows.is_empty() {
                    let mut left_out: RoaringBitmap = (0..index.len() as u32).collect();
                    left_out -= rows;
                    chosen.push((file, left_out));
                }
            }

            Ok(Self(SeriesInOrder::new(bucket, runtime, chosen).within(range)))
        })
        .await
    }

    /// Returns all label names and values. This is CPU-bound.
    pub fn label_texts(&self) -> BTreeSet<String> {
        self.0.label_texts()
    }

    /// Advances to the next series that has samples, or returns `None` at the end. It blocks on the object store, so
    /// call it on a blocking thread.
    #[expect(clippy::should_implement_trait, reason = "samples are read in place")]
    pub fn next(&mut self) -> Result<Option<LabelSet>, ReadError> {
        self.0.next()
    }

    /// Returns the samples of the series that [`Self::next`] returned last.
    pub fn samples(&self) -> SampleSlices<'_> {
        self.0.samples().slices()
    }
}
