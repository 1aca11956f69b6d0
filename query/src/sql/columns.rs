//! The columns of metric tables, and the conversion of chunks into them.

use std::sync::Arc;

use arrow::array::{
    ArrayRef, Float64Array, Int64Array, RecordBatch, RecordBatchOptions, StringArray, StringBuilder,
    TimestampMillisecondArray,
};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::common::Result;

use crate::table_scan::{Chunk, Summary, one_nan, value_of_key};

pub(super) const TS: &str = "ts";
pub(super) const VALUE: &str = "value";
pub(super) const UTC: &str = "UTC";

/// The content of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The time of a sample, or of the first sample of a summary.
    Time,
    Value,
    Label(String),
    Partial(Partial),
}

/// An aggregate in a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partial {
    Rows,
    Floats,
    Sum,
    Min,
    Max,
    LastTime,
}

impl Partial {
    pub(super) const ALL: [Self; 6] = [Self::Rows, Self::Floats, Self::Sum, Self::Min, Self::Max, Self::LastTime];

    pub(super) fn name(self) -> String {
        format!("#{self:?}")
    }
}

/// The named columns of a table.
#[derive(Clone, Debug)]
pub(super) struct Columns(pub Vec<(String, Content)>);

impl Columns {
    /// Returns the columns for series with these labels. A label named `ts` or `value` gets the prefix `label_`, as
    /// often as is needed to make its name unique.
    pub(super) fn of_labels(labels: &[String]) -> Self {
        let mut columns = vec![(TS.to_owned(), Content::Time), (VALUE.to_owned(), Content::Value)];
        for label in labels {
            let mut name = label.clone();
            while (label == TS || label == VALUE) && labels.contains(&name) {
                name.insert_str(0, "label_");
            }
            columns.push((name, Content::Label(label.clone())));
        }
        Self(columns)
    }

    pub(super) fn project(&self, projection: Option<&Vec<usize>>) -> Self {
        projection.map_or_else(|| self.clone(), |kept| Self(kept.iter().map(|at| self.0[*at].clone()).collect()))
    }

    /// Returns the label that a column shows.
    pub(super) fn label(&self, column: &str) -> Option<&str> {
        match self.0.iter().find(|(name, _)| name == column)? {
            (_, Content::Label(label)) => Some(label),
            _ => None,
        }
    }

    pub(super) fn labels(&self) -> Vec<String> {
        self.0.iter().filter_map(|(name, _)| self.label(name)).map(str::to_owned).collect()
    }

    pub(super) fn schema(&self) -> SchemaRef {
        let fields = self.0.iter().map(|(name, it)| Field::new(name, it.data_type(), *it != Content::Time));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    pub(super) fn batch(&self, schema: &SchemaRef, chunk: &Chunk) -> Result<RecordBatch> {
        let arrays = self.0.iter().map(|(_, content)| content.array(chunk)).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(chunk.rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
    }
}

impl Content {
    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Time | Self::Partial(Partial::LastTime) => {
                DataType::Timestamp(TimeUnit::Millisecond, Some(UTC.into()))
            }
            Self::Value | Self::Partial(Partial::Sum | Partial::Min | Partial::Max) => DataType::Float64,
            Self::Partial(Partial::Rows | Partial::Floats) => DataType::Int64,
            Self::Label(_) => DataType::Utf8,
        }
    }

    fn array(&self, chunk: &Chunk) -> ArrayRef {
        let Chunk { samples, summaries, .. } = chunk;
        let times = |ms: Vec<i64>| -> ArrayRef { Arc::new(TimestampMillisecondArray::from(ms).with_timezone(UTC)) };
        let counts =
            |of: fn(&Summary) -> i64| -> ArrayRef { Arc::new(Int64Array::from_iter_values(summaries.iter().map(of))) };
        let floats = |of: fn(&Summary) -> f64| -> ArrayRef {
            Arc::new(summaries.iter().map(|it| (it.floats > 0).then(|| of(it))).collect::<Float64Array>())
        };

        match self {
            Self::Time => times(samples.iter().map(|it| it.0).chain(summaries.iter().map(|it| it.first_ms)).collect()),
            Self::Value => Arc::new(samples.iter().map(|it| it.1.map(one_nan)).collect::<Float64Array>()),
            Self::Label(name) => label_array(name, chunk),
            Self::Partial(Partial::Rows) => counts(|it| it.floats + it.histograms),
            Self::Partial(Partial::Floats) => counts(|it| it.floats),
            Self::Partial(Partial::Sum) => floats(|it| one_nan(it.sum.value())),
            Self::Partial(Partial::Min) => floats(|it| value_of_key(it.min_key)),
            Self::Partial(Partial::Max) => floats(|it| value_of_key(it.max_key)),
            Self::Partial(Partial::LastTime) => times(summaries.iter().map(|it| it.last_ms).collect()),
        }
    }
}

fn label_array(name: &str, chunk: &Chunk) -> ArrayRef {
    let bytes = chunk.runs.iter().map(|(labels, rows)| labels.get_or_empty(name).len() * rows).sum();
    let mut texts = StringBuilder::with_capacity(chunk.rows(), bytes);
    for (labels, rows) in &chunk.runs {
        match labels.get(name) {
            Some(value) => texts.append_value_n(value, *rows),
            None => texts.append_nulls(*rows),
        }
    }
    Arc::new(texts.finish())
}

pub(super) fn texts(values: impl IntoIterator<Item = impl AsRef<str>>) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(values))
}

pub(super) fn batch_of<const N: usize>(columns: [(&str, ArrayRef); N]) -> RecordBatch {
    RecordBatch::try_from_iter(columns).expect("the columns have equal lengths")
}
