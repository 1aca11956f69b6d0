//! Writes one row group, with an open column writer for each column.

use parquet::column::writer::{ColumnCloseResult, ColumnWriterImpl};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, DoubleType, Int32Type, Int64Type};
use parquet::errors::Result;
use parquet::file::properties::WriterPropertiesPtr;
use parquet::schema::types::ColumnDescPtr;
use pharos_model::LabelSet;
use pharos_model::labels::{METRIC_NAME, iter_encoded};

use super::aggregates::{AGGREGATES, AggregateLists};
use super::page::{ChunkBuffer, ChunkSink};
use super::schema::{
    DEF_NULL_LIST, FileColumns, FileSchema, SampleColumn, label_column, label_properties, sample_properties,
};
use super::split::RowColumns;

/// Label and metadata columns are passed to their writers in batches of this many rows, because a call costs more than
/// a value.
const BUFFERED_ROWS: usize = 1_024;
/// Scale of a row without mantissas.
pub(crate) const NO_SCALE: i32 = 0;

/// The open row group.
pub(crate) struct RowGroup {
    rows: usize,
    samples: u64,
    name: Column<ByteArrayType>,
    promoted: Vec<(String, Column<ByteArrayType>)>,
    rest_keys: Column<ByteArrayType>,
    rest_values: Column<ByteArrayType>,
    first_ts: Column<Int64Type>,
    last_ts: Column<Int64Type>,
    counts: Column<Int32Type>,
    scales: Column<Int32Type>,
    ts: Column<Int64Type>,
    mantissas: Column<Int64Type>,
    doubles: Column<DoubleType>,
    histograms: Column<ByteArrayType>,
    start_timestamps: Option<Column<Int64Type>>,
    aggregates: Option<AggregateColumns>,
}

/// The additional columns of downsampled files.
struct AggregateColumns {
    counts: Column<Int64Type>,
    mantissas: [Column<Int64Type>; 3],
    doubles: [Column<DoubleType>; 3],
    durations: Column<Int64Type>,
    tails: Column<Int32Type>,
}

/// A finished column chunk.
pub(crate) struct ClosedColumn {
    pub chunk: ChunkBuffer,
    pub close: ColumnCloseResult,
    /// Set if this is a sample column, whose pages the index lists.
    pub sample_column: Option<SampleColumn>,
}

impl RowGroup {
    pub(crate) fn new(columns: &FileColumns) -> Result<Self> {
        let schema = FileSchema::new(columns)?.descriptor();
        let labels = label_properties();
        let samples = sample_properties(columns);
        let find = |path: &str| {
            let column = schema.columns().iter().find(|column| column.path().string() == path);
            column.cloned().expect("a column of the schema")
        };

        Ok(Self {
            rows: 0,
            samples: 0,
            name: Column::new(find("name"), &labels),
            promoted: columns
                .labels_with_column
                .iter()
                .map(|label| (label.clone(), Column::new(find(&label_column(label)), &labels)))
                .collect(),
            rest_keys: Column::new(find("labels_rest.key_value.key"), &labels),
            rest_values: Column::new(find("labels_rest.key_value.value"), &labels),
            first_ts: Column::new(find("min_ts"), &labels),
            last_ts: Column::new(find("max_ts"), &labels),
            counts: Column::new(find("n"), &labels),
            scales: Column::new(find("scale"), &labels),
            ts: Column::new(find(SampleColumn::Timestamps.path()), &samples),
            mantissas: Column::new(find(SampleColumn::Mantissas.path()), &samples),
            doubles: Column::new(find(SampleColumn::Doubles.path()), &samples),
            histograms: Column::new(find(SampleColumn::Histograms.path()), &samples),
            start_timestamps: columns
                .start_timestamps
                .then(|| Column::new(find(SampleColumn::StartTimestamps.path()), &samples)),
            aggregates: columns.aggregates.map(|_| AggregateColumns {
                counts: Column::new(find(SampleColumn::Counts.path()), &samples),
                mantissas: AGGREGATES.map(|[column, _]| Column::new(find(column.path()), &samples)),
                doubles: AGGREGATES.map(|[_, column]| Column::new(find(column.path()), &samples)),
                durations: Column::new(find(SampleColumn::Durations.path()), &samples),
                tails: Column::new(find("tail"), &labels),
            }),
        })
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    pub(crate) fn samples(&self) -> u64 {
        self.samples
    }

    /// Returns the compressed size of the finished pages of the columns that grow fastest with the samples.
    pub(crate) fn sample_bytes(&self) -> u64 {
        let aggregates = self.aggregates.iter().flat_map(|of| of.mantissas.iter().zip(&of.doubles));
        let values = aggregates.chain([(&self.mantissas, &self.doubles)]);
        let value_bytes: u64 = values.map(|(mantissas, doubles)| mantissas.bytes() + doubles.bytes()).sum();
        self.ts.bytes() + self.histograms.bytes() + value_bytes
    }

    /// Appends one row, which must not be empty.
    pub(crate) fn append(&mut self, labels: &LabelSet, values: &RowColumns) -> Result<()> {
        let ts = &values.ts;
        self.append_labels(labels);
        self.first_ts.push(ts[0]);
        self.last_ts.push(ts[ts.len() - 1]);
        self.counts.push(ts.len() as i32);
        self.scales.push(values.scale.map_or(NO_SCALE, i32::from));

        self.ts.write_list(ts, 1, ts.len())?;
        self.mantissas.write_nullable_list(&values.mantissas, &values.mantissa_def)?;
        self.doubles.write_nullable_list(&values.doubles, &values.double_def)?;
        self.histograms.write_nullable_list(&values.histograms, &values.histogram_def)?;
        if let Some(start_timestamps) = &mut self.start_timestamps {
            start_timestamps.write_nullable_list(&values.start_timestamps, &values.start_def)?;
        }
        if let Some(columns) = &mut self.aggregates {
            columns.append(&values.aggregates)?;
        }

        self.rows += 1;
        self.samples += ts.len() as u64;
        if self.rows.is_multiple_of(BUFFERED_ROWS) {
            self.flush()?;
        }
        Ok(())
    }

    fn append_labels(&mut self, labels: &LabelSet) {
        let mut in_map = false;
        for label in iter_encoded(labels.as_bytes()) {
            let value = || ByteArray::from(label.value.to_vec());
            if label.name == METRIC_NAME.as_bytes() {
                self.name.push_optional(value(), self.rows % BUFFERED_ROWS);
            } else if let Ok(i) = self.promoted.binary_search_by(|(name, _)| name.as_bytes().cmp(label.name)) {
                self.promoted[i].1.push_optional(value(), self.rows % BUFFERED_ROWS);
            } else {
                self.rest_keys.push_repeated(ByteArray::from(label.name.to_vec()), !in_map);
                self.rest_values.push_repeated(value(), !in_map);
                in_map = true;
            }
        }
        if !in_map {
            self.rest_keys.push_empty();
            self.rest_values.push_empty();
        }
    }

    /// Passes the buffered values to the column writers.
    fn flush(&mut self) -> Result<()> {
        let rows = match self.rows % BUFFERED_ROWS {
            0 if self.rows > 0 => BUFFERED_ROWS,
            rows => rows,
        };
        self.name.flush_optional(rows)?;
        self.promoted.iter_mut().try_for_each(|(_, column)| column.flush_optional(rows))?;
        self.rest_keys.flush()?;
        self.rest_values.flush()?;
        self.first_ts.flush()?;
        self.last_ts.flush()?;
        self.counts.flush()?;
        self.scales.flush()
    }

    /// Closes all columns, in file order.
    pub(crate) fn close(mut self) -> Result<Vec<ClosedColumn>> {
        if !self.rows.is_multiple_of(BUFFERED_ROWS) {
            self.flush()?;
        }

        let mut closed = vec![self.name.close(None)?];
        for (_, column) in self.promoted {
            closed.push(column.close(None)?);
        }
        closed.push(self.rest_keys.close(None)?);
        closed.push(self.rest_values.close(None)?);
        closed.push(self.first_ts.close(None)?);
        closed.push(self.last_ts.close(None)?);
        closed.push(self.counts.close(None)?);
        closed.push(self.scales.close(None)?);

        closed.push(self.ts.close(Some(SampleColumn::Timestamps))?);
        closed.push(self.mantissas.close(Some(SampleColumn::Mantissas))?);
        closed.push(self.doubles.close(Some(SampleColumn::Doubles))?);
        closed.push(self.histograms.close(Some(SampleColumn::Histograms))?);
        if let Some(start_timestamps) = self.start_timestamps {
            closed.push(start_timestamps.close(Some(SampleColumn::StartTimestamps))?);
        }

        if let Some(AggregateColumns { counts, mantissas, doubles, durations, tails }) = self.aggregates {
            closed.push(counts.close(Some(SampleColumn::Counts))?);
            for (column, [of, _]) in mantissas.into_iter().zip(AGGREGATES) {
                closed.push(column.close(Some(of))?);
            }
            for (column, [_, of]) in doubles.into_iter().zip(AGGREGATES) {
                closed.push(column.close(Some(of))?);
            }
            closed.push(durations.close(Some(SampleColumn::Durations))?);
            closed.push(tails.close(None)?);
        }

        Ok(closed)
    }
}

impl AggregateColumns {
    fn append(&mut self, row: &AggregateLists) -> Result<()> {
        self.counts.write_nullable_list(&row.counts.values, &row.counts.def)?;
        for (column, list) in self.mantissas.iter_mut().zip(&row.mantissas) {
            column.write_nullable_list(&list.values, &list.def)?;
        }
        for (column, list) in self.doubles.iter_mut().zip(&row.doubles) {
            column.write_nullable_list(&list.values, &list.def)?;
        }
        self.durations.write_nullable_list(&row.durations.values, &row.durations.def)?;
        self.tails.push(row.tail_secs.map_or(0, i32::from));
        self.tails.flush()
    }
}

/// A column writer and its buffered values and levels.
struct Column<T: DataType> {
    writer: ColumnWriterImpl<'static, T>,
    sink: ChunkSink,
    values: Vec<T::T>,
    def: Vec<i16>,
    rep: Vec<i16>,
}

impl<T: DataType> Column<T> {
    fn new(column: ColumnDescPtr, properties: &WriterPropertiesPtr) -> Self {
        let sink = ChunkSink::default();
        let writer = ColumnWriterImpl::new(column, WriterPropertiesPtr::clone(properties), Box::new(sink.clone()));
        Self { writer, sink, values: Vec::new(), def: Vec::new(), rep: Vec::new() }
    }

    fn bytes(&self) -> u64 {
        self.writer.get_total_bytes_written()
    }

    /// Buffers a value of a required column.
    fn push(&mut self, value: T::T) {
        self.values.push(value);
    }

    /// Buffers a value of an optional column for the row at `position` in the buffer. Skipped rows are null.
    fn push_optional(&mut self, value: T::T, position: usize) {
        self.def.resize(position, 0);
        self.def.push(1);
        self.values.push(value);
    }

    /// Buffers an element of a repeated group. `first` is set for the first element of a row.
    fn push_repeated(&mut self, value: T::T, first: bool) {
        self.def.push(1);
        self.rep.push(i16::from(!first));
        self.values.push(value);
    }

    /// Buffers a row without elements.
    fn push_empty(&mut self) {
        self.def.push(0);
        self.rep.push(0);
    }

    fn flush_optional(&mut self, rows: usize) -> Result<()> {
        self.def.resize(rows, 0);
        self.flush()
    }

    fn flush(&mut self) -> Result<()> {
        let def = (!self.def.is_empty()).then_some(self.def.as_slice());
        let rep = (!self.rep.is_empty()).then_some(self.rep.as_slice());
        self.writer.write_batch(&self.values, def, rep)?;
        self.values.clear();
        self.def.clear();
        self.rep.clear();
        Ok(())
    }

    /// Writes a whole list of non-null elements at definition level `def`.
    fn write_list(&mut self, values: &[T::T], def: i16, len: usize) -> Result<()> {
        self.def.clear();
        self.def.resize(len, def);
        self.set_list_levels(len);
        self.writer.write_batch(values, Some(&self.def), Some(&self.rep)).map(drop)
    }

    /// Writes a list whose elements have the given definition levels, or a null list when it has no value at all.
    fn write_nullable_list(&mut self, values: &[T::T], def: &[i16]) -> Result<()> {
        if values.is_empty() {
            return self.writer.write_batch(&[], Some(&[DEF_NULL_LIST]), Some(&[0])).map(drop);
        }
        self.set_list_levels(def.len());
        self.writer.write_batch(values, Some(def), Some(&self.rep)).map(drop)
    }

    fn set_list_levels(&mut self, len: usize) {
        self.rep.clear();
        self.rep.resize(len, 1);
        self.rep[0] = 0;
    }

    fn close(self, sample_column: Option<SampleColumn>) -> Result<ClosedColumn> {
        let close = self.writer.close()?;
        Ok(ClosedColumn { chunk: self.sink.take(), close, sample_column })
    }
}
