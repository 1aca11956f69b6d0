//! Reading one partition: the merge of head and data files.
//!
//! A [`PartitionReader`] takes the head's selection first and the manifest after it: a block that is dropped from the
//! head in between is in the manifest by then. While both hold it, samples of one time are read once.

mod assemble;
mod batch;
mod file_samples;
mod files;
mod in_order;
mod prefetch;
mod reader;
mod resolution;
mod rows;
mod series_sources;

#[cfg(test)]
mod tests;

pub use crate::read::{Aggregate, Downsampling, Estimate, ReadError, SampleColumns, SampleSlices, SelectRequest};
pub use batch::SeriesBatch;
pub(crate) use files::{SelectedFile, open_files};
pub(crate) use in_order::SeriesInOrder;
pub use reader::{BATCH_SAMPLES_MAX, BATCH_SERIES_MAX, FileStats, PartitionReader, PartitionVersion, Selection};
pub use resolution::ResolutionRead;
