//! The dependencies and settings of compaction.

use std::sync::Arc;

use pharos_model::Clock;

use super::MergeRule;
use crate::copy_budget::CopyBudget;
use crate::datafile::FileCache;
use crate::manifest::Catalog;
use crate::metrics::StorageMetrics;
use crate::retention::SeriesCutoff;

/// Compacts data files of one partition. Only the partition's leader runs one, one run at a time for each tenant.
#[derive(Debug)]
pub struct Compactor {
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub metrics: StorageMetrics,
    pub clock: Arc<dyn Clock>,
    pub rule: MergeRule,
    /// The budget to which running jobs are charged.
    pub memory: CopyBudget,
    /// The resolutions of the [downsampled](crate::downsample) files written for each output. They ascend, each a
    /// multiple of the previous one.
    pub resolutions_ms: Vec<i64>,
    pub retention: Option<LeftOut>,
}

/// The expired series that compaction omits from its output.
#[derive(Clone, Debug)]
pub struct LeftOut {
    pub cutoff: SeriesCutoff,
    /// Keys of the files that have enough expired samples to be worth rewriting.
    pub rewrite: Vec<String>,
}
