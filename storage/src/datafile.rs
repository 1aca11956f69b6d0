//! Data files: immutable Parquet objects for one tenant, partition and block of time, each with an index object.
//!
//! A row is one series in the block. It has the labels, a list of timestamps and a list of exact decimal mantissas,
//! with doubles for values that are not decimals. Any Parquet reader can read a data file. Pharos locates rows and
//! pages through the index object and never reads the footer. Formats: `docs/format/data-file.md`,
//! `docs/format/index-object.md`. [`crate::manifest`] tracks which files exist, and [`crate::seal`] decides when they
//! are written.
//!
//! Invariant: a read returns exactly the bits that were written, or an error that names the file.

mod writer;
pub use writer::{FILE_SPAN_MS_MAX, FileSummary, WriteError, Writer};

mod objects;
pub(crate) use objects::{UploadWriter, write_objects, write_together};

mod schema;
pub(crate) use schema::SampleColumn;
pub use schema::{FileColumns, LabelFrequency, PROMOTED_LABELS_MAX};

mod index;
pub use index::{INDEX_BYTES_MAX, Index, IndexError, Usage};
pub(crate) use index::{SharedTables, divide_series};

mod label_summary;
pub(crate) use label_summary::{FileLabels, LabelSummary, SummaryBuilder};

mod identity;
pub(crate) use identity::FileIdentity;

mod reader;
pub(crate) use reader::{DataFile, RowReader, Windows};

mod cache;
pub(crate) use cache::MatchingFiles;
pub use cache::{FILE_CACHE_BYTES_MAX, FileCache};

mod excerpt;
mod page_cache;
pub(crate) use page_cache::{Derived, PageCache};

mod rebuild;
pub(crate) use rebuild::{index_of, rebuild_index};

mod aggregates;
pub use aggregates::Aggregates;

mod page;
mod row_group;
mod split;

#[cfg(test)]
pub(crate) mod test_scrapes;
#[cfg(test)]
mod tests;
