//! The request that carries all fragments of a plan for one worker, and its response.
//!
//! A request costs more than a small fragment does. The worker runs those that its indexes show to be small, and returns
//! their rows together. It declines the others, which then get requests and streams of their own.

use arrow::array::RecordBatch;
use bytes::Bytes;

use super::tracking::{Changes, Tracking};
use super::trailer::Failure;
use crate::exec::{Probe, ReadId};
use crate::wire::wire_struct;

/// Maximum memory of the rows in one response. The fragments that may match have equal shares of it.
pub(super) const BUNDLE_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the plans in one bundle. Their probes can be about as large again, and a request may have 8 MiB.
const PLANS_BYTES_MAX: usize = 1 << 20;

/// The fragments that a query has for one worker.
#[derive(Debug)]
pub struct Bundle {
    pub(super) read: ReadId,
    pub(super) layout_epoch: u64,
    /// The check of the results cache, which the worker makes before it reads.
    pub(super) tracking: Option<Tracking>,
    pub(super) fragments: Vec<BundledFragment>,
}

impl Bundle {
    /// Returns the size of the largest plan that can still be added.
    pub(super) fn free_bytes(&self) -> usize {
        PLANS_BYTES_MAX.saturating_sub(self.fragments.iter().map(|fragment| fragment.plan.len()).sum())
    }
}

#[derive(Debug)]
pub(super) struct BundledFragment {
    /// Lets the worker skip the fragment if it selects nothing.
    pub probe: Option<Probe>,
    pub plan: Bytes,
}

wire_struct!(Bundle { read, layout_epoch, tracking, fragments });
wire_struct!(BundledFragment { probe, plan });

/// A worker's response to a [`Bundle`].
#[derive(Debug)]
pub struct BundleResponse(pub(super) Result<BundleResults, Failure>);

#[derive(Debug)]
pub(super) struct BundleResults {
    pub changes: Option<Changes>,
    /// The batches of each fragment, which end with its trailer. A skipped one has none, and a declined one is `None`.
    pub batches: Vec<Option<Vec<RecordBatch>>>,
}
