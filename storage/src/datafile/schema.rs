//! The columns of a data file, and how each is encoded. The layout and its reasons are in `docs/format/data-file.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::{Arc, LazyLock};

use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesPtr, WriterVersion};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, TypePtr};
use pharos_model::labels::{METRIC_NAME, is_legacy_label_name};

/// A label gets its own column if at least this fraction of the rows has it.
const PROMOTED_SHARE: f64 = 0.05;
/// Maximum number of labels with their own column. Each column adds about 100 bytes to the footer and slows down
/// opening, even if it is not read.
pub const PROMOTED_LABELS_MAX: usize = 150;
/// Level 6 is 3% smaller than level 3 and takes twice as long, which is still a tenth of the cost of ingesting a
/// sample. Level 9 gains nothing more.
const ZSTD_LEVEL: i32 = 6;
/// Uncompressed size at which a sample page is cut. Larger pages compress better because their byte planes are longer.
/// Smaller pages waste less when a query reads few series.
const SAMPLE_PAGE_BYTES: usize = 512 << 10;
/// Page size of delta-encoded columns, chosen so that a page of timestamps covers about as many rows as a page of
/// values.
const TIMESTAMP_PAGE_BYTES: usize = 96 << 10;
/// Maximum number of rows in a sample page. This limit applies to short series.
const SAMPLE_PAGE_ROWS: usize = 2_048;
/// Target number of samples and minimum number of rows in a page of a downsampled file. Most of its columns take almost
/// no space, but reading one row opens a page of each.
const DOWNSAMPLED_PAGE_SAMPLES: usize = 16 << 10;
const DOWNSAMPLED_PAGE_ROWS_MIN: usize = 8;
const LABEL_PAGE_BYTES: usize = 256 << 10;

/// The columns of every row after its labels, in file order.
const FACT_COLUMNS: &str = "
    required int64 min_ts;
    required int64 max_ts;
    required int32 n;
    required int32 scale (INTEGER(8, true));
    required group ts (LIST) { repeated group list { required int64 element; } }
    optional group m (LIST) { repeated group list { optional int64 element; } }
    optional group v (LIST) { repeated group list { optional double element; } }
    optional group h (LIST) { repeated group list { optional binary element; } }
";

/// The next column, in files where any sample has a start timestamp.
const START_TIMESTAMPS_COLUMN: &str = "
    optional group st (LIST) { repeated group list { optional int64 element; } }
";

/// The last columns, in [downsampled](crate::downsample) files: the aggregates of each sample.
const AGGREGATE_COLUMNS: &str = "
    optional group count (LIST) { repeated group list { optional int64 element; } }
    optional group sum_m (LIST) { repeated group list { optional int64 element; } }
    optional group min_m (LIST) { repeated group list { optional int64 element; } }
    optional group max_m (LIST) { repeated group list { optional int64 element; } }
    optional group sum (LIST) { repeated group list { optional double element; } }
    optional group min (LIST) { repeated group list { optional double element; } }
    optional group max (LIST) { repeated group list { optional double element; } }
    optional group duration (LIST) { repeated group list { optional int64 element; } }
    required int32 tail (INTEGER(8, false));
";

/// Definition level of a non-null element in `m`, `v`, `h` and `st`.
pub(crate) const DEF_VALUE: i16 = 3;
/// Definition level of a null element in `m`, `v`, `h` and `st`.
pub(crate) const DEF_NULL_ELEMENT: i16 = 2;
/// Definition level of a null list in `m`, `v`, `h` and `st`.
pub(crate) const DEF_NULL_LIST: i16 = 0;

/// The columns that hold samples; each has its pages listed in the index object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SampleColumn {
    Timestamps,
    Mantissas,
    Doubles,
    Histograms,
    StartTimestamps,
    Counts,
    SumMantissas,
    MinMantissas,
    MaxMantissas,
    Sums,
    Mins,
    Maxs,
    Durations,
}

impl SampleColumn {
    pub(crate) const ALL: [Self; 13] = [
        Self::Timestamps,
        Self::Mantissas,
        Self::Doubles,
        Self::Histograms,
        Self::StartTimestamps,
        Self::Counts,
        Self::SumMantissas,
        Self::MinMantissas,
        Self::MaxMantissas,
        Self::Sums,
        Self::Mins,
        Self::Maxs,
        Self::Durations,
    ];

    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Timestamps => "ts.list.element",
            Self::Mantissas => "m.list.element",
            Self::Doubles => "v.list.element",
            Self::Histograms => "h.list.element",
            Self::StartTimestamps => "st.list.element",
            Self::Counts => "count.list.element",
            Self::SumMantissas => "sum_m.list.element",
            Self::MinMantissas => "min_m.list.element",
            Self::MaxMantissas => "max_m.list.element",
            Self::Sums => "sum.list.element",
            Self::Mins => "min.list.element",
            Self::Maxs => "max.list.element",
            Self::Durations => "duration.list.element",
        }
    }

    pub(crate) fn encoding(self) -> Encoding {
        match self {
            Self::Timestamps | Self::StartTimestamps | Self::Counts | Self::Durations => Encoding::DELTA_BINARY_PACKED,
            Self::Mantissas | Self::SumMantissas | Self::MinMantissas | Self::MaxMantissas => {
                Encoding::BYTE_STREAM_SPLIT
            }
            Self::Doubles | Self::Sums | Self::Mins | Self::Maxs => Encoding::PLAIN,
            Self::Histograms => Encoding::DELTA_LENGTH_BYTE_ARRAY,
        }
    }

    /// Returns the Parquet descriptor of the column, which is the same in every file that has it.
    pub(crate) fn descriptor(self) -> ColumnDescPtr {
        static COLUMNS: LazyLock<SchemaDescriptor> = LazyLock::new(|| {
            let columns = FileColumns {
                labels_with_column: BTreeSet::new(),
                start_timestamps: true,
                aggregates: Some(NonZeroUsize::MIN),
            };
            FileSchema::new(&columns).expect("the schema without promoted labels is valid").descriptor()
        });
        let all = COLUMNS.columns();
        let index = all.iter().position(|column| column.path().string() == self.path());
        Arc::clone(&all[index.expect("the schema has all sample columns")])
    }
}

/// Counts in how many rows each label occurs, to decide which labels get a column.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LabelFrequency {
    rows: u64,
    labels: BTreeMap<String, u64>,
}

impl LabelFrequency {
    pub fn count(&mut self, labels: &pharos_model::LabelSet) {
        self.count_rows(1, labels.iter().map(|label| (label.name, 1)));
    }

    /// Counts `rows` rows. `labels` gives the number of those rows that have each label.
    pub(crate) fn count_rows<'a>(&mut self, rows: u64, labels: impl Iterator<Item = (&'a str, u64)>) {
        self.rows += rows;
        for (name, rows) in labels.filter(|(name, _)| *name != METRIC_NAME) {
            match self.labels.get_mut(name) {
                Some(count) => *count += rows,
                None => drop(self.labels.insert(name.to_owned(), rows)),
            }
        }
    }

    /// Returns the labels that get their own column, preferring the most frequent. A name stays in the map column if
    /// SQL engines would have to quote it, or would confuse it with another name because they ignore case.
    pub fn labels_with_column(&self) -> BTreeSet<String> {
        let mut frequent: Vec<_> = self
            .labels
            .iter()
            .filter(|(name, count)| **count as f64 >= self.rows as f64 * PROMOTED_SHARE && is_legacy_label_name(name))
            .collect();
        frequent.sort_by_key(|(name, count)| (std::cmp::Reverse(**count), name.as_str()));
        let mut taken = BTreeSet::new();
        frequent.retain(|(name, _)| taken.insert(name.to_ascii_lowercase()));
        frequent.into_iter().take(PROMOTED_LABELS_MAX).map(|(name, _)| name.clone()).collect()
    }
}

/// The optional columns of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileColumns {
    /// The labels that get a column of their own: see [`LabelFrequency`].
    pub labels_with_column: BTreeSet<String>,
    /// Whether samples have start timestamps.
    pub start_timestamps: bool,
    /// Set for [downsampled](crate::downsample) files, which have aggregate columns: the estimated number of samples
    /// per row.
    pub aggregates: Option<NonZeroUsize>,
}

/// The schema of one file.
#[derive(Debug)]
pub(crate) struct FileSchema {
    root: TypePtr,
}

impl FileSchema {
    pub(crate) fn new(columns: &FileColumns) -> Result<Self> {
        let mut message = String::from("message series {\n optional binary name (STRING);\n");
        for label in &columns.labels_with_column {
            message.push_str(&format!(" optional binary {} (STRING);\n", label_column(label)));
        }
        message.push_str(
            " required group labels_rest (MAP) { repeated group key_value { required binary key (STRING); required binary value (STRING); } }",
        );
        message.push_str(FACT_COLUMNS);
        if columns.start_timestamps {
            message.push_str(START_TIMESTAMPS_COLUMN);
        }
        if columns.aggregates.is_some() {
            message.push_str(AGGREGATE_COLUMNS);
        }
        message.push('}');
        Ok(Self { root: Arc::new(parse_message_type(&message)?) })
    }

    pub(crate) fn root(&self) -> TypePtr {
        Arc::clone(&self.root)
    }

    pub(crate) fn descriptor(&self) -> SchemaDescriptor {
        SchemaDescriptor::new(self.root())
    }
}

/// Returns the column name of a promoted label.
pub(crate) fn label_column(label: &str) -> String {
    format!("l_{label}")
}

/// Returns the label name if `column` belongs to a promoted label.
pub(crate) fn label_of_column(column: &str) -> Option<&str> {
    column.strip_prefix("l_")
}

/// Returns the writer properties of label and metadata columns: dictionary encoding, and statistics that let query
/// engines skip row groups and pages.
pub(crate) fn label_properties() -> WriterPropertiesPtr {
    Arc::new(
        common_properties()
            .set_data_page_size_limit(LABEL_PAGE_BYTES)
            .set_column_statistics_enabled("name".into(), EnabledStatistics::Page)
            .set_column_statistics_enabled("min_ts".into(), EnabledStatistics::Chunk)
            .set_column_statistics_enabled("max_ts".into(), EnabledStatistics::Chunk)
            .build(),
    )
}

/// Returns the writer properties of sample columns: no dictionary and no statistics.
pub(crate) fn sample_properties(columns: &FileColumns) -> WriterPropertiesPtr {
    let of_copy = |row_samples: NonZeroUsize| {
        (DOWNSAMPLED_PAGE_SAMPLES / row_samples).clamp(DOWNSAMPLED_PAGE_ROWS_MIN, SAMPLE_PAGE_ROWS)
    };
    let path = |column: SampleColumn| column.descriptor().path().clone();
    let properties = SampleColumn::ALL.into_iter().fold(common_properties(), |properties, column| {
        properties.set_column_encoding(path(column), column.encoding())
    });

    Arc::new(
        properties
            .set_dictionary_enabled(false)
            .set_data_page_size_limit(SAMPLE_PAGE_BYTES)
            .set_column_data_page_size_limit(path(SampleColumn::Timestamps), TIMESTAMP_PAGE_BYTES)
            .set_column_data_page_size_limit(path(SampleColumn::StartTimestamps), TIMESTAMP_PAGE_BYTES)
            .set_column_data_page_size_limit(path(SampleColumn::Counts), TIMESTAMP_PAGE_BYTES)
            .set_column_data_page_size_limit(path(SampleColumn::Durations), TIMESTAMP_PAGE_BYTES)
            .set_data_page_row_count_limit(columns.aggregates.map_or(SAMPLE_PAGE_ROWS, of_copy))
            .build(),
    )
}

/// Returns the properties of all columns. Pages use version 1, because version 2 leaves the levels uncompressed, which
/// costs 12 bytes per series.
fn common_properties() -> parquet::file::properties::WriterPropertiesBuilder {
    let level = ZstdLevel::try_new(ZSTD_LEVEL).expect("the level is one zstd has");
    WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_1_0)
        .set_compression(Compression::ZSTD(level))
        .set_statistics_enabled(EnabledStatistics::None)
        .set_created_by("pharos".to_owned())
}
