//! Caches the metadata that version 2.0 sends with each series.
//!
//! Listing the metadata of all targets is expensive. The cache lists it when a batch has a metric that it has not seen,
//! at most once per cycle, and when it has expired.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use pharos_model::Metadata;
use pharos_model::labels::{METRIC_NAME, iter_canonical};

use crate::batch::Batch;
use crate::metadata_by_name::MetadataByName;

/// The maximum number of remembered metrics without metadata. With more of them, every cycle lists the metadata.
const ABSENT_MAX: usize = 100_000;

/// A callback that returns the metadata of all metrics that this node knows, with their names.
#[derive(Clone)]
pub struct KnownMetadata(Arc<dyn Fn() -> Vec<(String, Metadata)> + Send + Sync>);

impl KnownMetadata {
    pub fn new(call: impl Fn() -> Vec<(String, Metadata)> + Send + Sync + 'static) -> Self {
        Self(Arc::new(call))
    }

    pub(crate) fn list(&self) -> Vec<(String, Metadata)> {
        (self.0)()
    }
}

impl fmt::Debug for KnownMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KnownMetadata").finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(crate) struct MetadataCache {
    pub known: KnownMetadata,
    /// The flags are outside the lock, because async tasks set them while a blocking thread may hold it.
    is_expired: AtomicBool,
    is_listed_in_cycle: AtomicBool,
    listing: Mutex<Listing>,
}

#[derive(Debug, Default)]
struct Listing {
    by_name: Arc<MetadataByName>,
    /// The metrics that were sent and have no metadata, such as those of recording rules.
    absent: HashSet<String>,
}

impl MetadataCache {
    pub(crate) fn new(known: KnownMetadata) -> Self {
        Self { known, is_expired: true.into(), is_listed_in_cycle: false.into(), listing: Mutex::default() }
    }

    /// Notes that the following batches may have samples that are newer than the last listing.
    pub(crate) fn begin_cycle(&self) {
        self.is_listed_in_cycle.store(false, Ordering::Relaxed);
    }

    /// Makes the next batch list the metadata, which may have changed.
    pub(crate) fn expire(&self) {
        self.is_expired.store(true, Ordering::Relaxed);
    }

    /// Returns the metadata for the series of a batch. This may block.
    pub(crate) fn for_batch(&self, batch: &Batch) -> Arc<MetadataByName> {
        let mut listing = self.listing.lock();
        if self.is_expired.swap(false, Ordering::Relaxed) {
            *listing = Listing { by_name: self.list(), absent: HashSet::new() };
        }

        let labels =
            batch.series().filter_map(|series| iter_canonical(series.labels).find(|it| it.name == METRIC_NAME));
        for name in labels.map(|label| label.value) {
            if listing.by_name.of_series(name).is_some() || listing.absent.contains(name) {
                continue;
            }
            if !self.is_listed_in_cycle.load(Ordering::Relaxed) {
                listing.by_name = self.list();
            }
            if listing.by_name.of_series(name).is_none() && listing.absent.len() < ABSENT_MAX {
                listing.absent.insert(name.to_owned());
            }
        }

        Arc::clone(&listing.by_name)
    }

    fn list(&self) -> Arc<MetadataByName> {
        self.is_listed_in_cycle.store(true, Ordering::Relaxed);
        Arc::new(MetadataByName::new(self.known.list()))
    }
}
