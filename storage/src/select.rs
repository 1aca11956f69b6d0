//! Reads one partition by merging its head and its data files.
//!
//! A [`PartitionReader`] selects from the head first and reads the manifest second. A block that the head drops in
//! between is then already in the manifest. While both hold a block, each timestamp is read once. A reader may reuse
//! an earlier manifest as long as the head has dropped nothing since.

mod assemble;
mod batch;
mod file_samples;
mod files;
mod in_order;
mod overlap;
mod prefetch;
mod pruning;
mod reader;
mod readers;
mod resolution;
mod rows;
mod series_sources;

#[cfg(test)]
mod tests;

pub use crate::head::cardinality::SeriesCounts;
pub use crate::head::selection::{HEAD_COPY_BYTES_MAX, HeadCopy};
pub use crate::read::{
    Aggregate, Condensing, Downsampling, Estimate, Preserved, Projection, ReadError, SampleColumns, SampleSlices,
    SelectRequest,
};
pub use batch::{Omissions, SeriesBatch};
pub(crate) use files::{SelectedFile, open_files};
pub(crate) use in_order::{DownsampledRow, SeriesInOrder};
pub use reader::{
    BATCH_SAMPLES_MAX, BATCH_SERIES_MAX, FileStats, FilesReader, LookupError, LookupLimits, MergedPart, MergedReader,
    PartitionReader, PartitionVersion, Selection,
};
pub use readers::Readers;
pub use resolution::{DownsampledSpan, ResolutionRead};
