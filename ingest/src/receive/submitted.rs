//! Counts the samples that a request has handed to the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of samples that a request may have stored. It can still be read after the request has failed or has been
/// canceled.
#[derive(Clone, Debug, Default)]
pub struct SubmittedSamples(Arc<AtomicUsize>);

impl SubmittedSamples {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, samples: usize) {
        self.0.fetch_add(samples, Ordering::Relaxed);
    }
}
