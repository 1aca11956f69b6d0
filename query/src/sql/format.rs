//! The formats of results.

use crate::error::QueryError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    /// CSV in which a spreadsheet takes no text for a formula.
    Csv,
    ExactCsv,
    /// CSV in which a spreadsheet takes no text for a formula, a number or a date.
    Spreadsheet,
    /// Arrow's IPC stream format.
    Arrow,
    Parquet,
}

impl Format {
    pub fn named(name: &str) -> Option<Self> {
        let all = [
            ("json", Self::Json),
            ("csv", Self::Csv),
            ("exact-csv", Self::ExactCsv),
            ("spreadsheet", Self::Spreadsheet),
            ("arrow", Self::Arrow),
            ("parquet", Self::Parquet),
        ];
        all.into_iter().find(|(known, _)| *known == name).map(|(_, format)| format)
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Csv | Self::ExactCsv | Self::Spreadsheet => "text/csv; charset=utf-8",
            Self::Arrow => "application/vnd.apache.arrow.stream",
            Self::Parquet => "application/vnd.apache.parquet",
        }
    }

    /// Returns the bytes that end a failed output: the start of an item that is never completed, and a line with the error.
    pub fn broken_end(self, error: &QueryError) -> Vec<u8> {
        let line = format!("\nerror: {}\n", error.to_string().replace('"', "'").replace('\n', " "));
        let start = match self {
            Self::Json | Self::Parquet => Vec::new(),
            Self::Csv | Self::ExactCsv | Self::Spreadsheet => b"\"".to_vec(),
            Self::Arrow => [u32::MAX, (line.len() as u32 + 1).next_multiple_of(8)].map(u32::to_le_bytes).concat(),
        };
        [start, line.into_bytes()].concat()
    }
}
