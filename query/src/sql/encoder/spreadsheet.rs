//! Writes texts so that a spreadsheet shows them unchanged.
//!
//! A spreadsheet that opens CSV runs `=1+1`, and turns `007` and `1-2` into a number and a date, even within quotes.
//! It does neither to the result of a formula, so such a text is written as the formula `="007"`.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
use arrow::error::ArrowError;

/// Tells Excel that the file is UTF-8.
pub(super) const BYTE_ORDER_MARK: &str = "\u{feff}";
/// Excel allows 255 UTF-16 units in a text constant.
const CONSTANT_CHARS_MAX: usize = 120;

pub(super) fn with_protected_texts(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let protect = |column: &ArrayRef| -> ArrayRef {
        match column.as_string_opt::<i32>() {
            Some(texts) => Arc::new(texts.iter().map(|text| text.map(cell)).collect::<StringArray>()),
            None => Arc::clone(column),
        }
    };
    let names = batch.schema_ref().fields().iter().map(|field| cell(field.name()));
    RecordBatch::try_from_iter(names.zip(batch.columns().iter().map(protect)))
}

fn cell(text: &str) -> String {
    let is_boolean = text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false");
    if !is_boolean && text.chars().all(|c| c.is_ascii_alphabetic() || c == '_') {
        return text.to_owned();
    }

    let mut formula = String::from("=\"");
    let mut length = 0;
    for c in text.chars() {
        if length == CONSTANT_CHARS_MAX {
            formula.push_str("\"&\"");
            length = 0;
        }
        length += 1;
        match c {
            '"' => formula.push_str("\"\""),
            // In many locales these start a new cell or row even within quotes.
            ';' | '\t' | '\n' | '\r' => formula.push_str(&format!("\"&CHAR({})&\"", u32::from(c))),
            other => formula.push(other),
        }
    }

    formula + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_words_are_written_as_they_are() {
        let cells = ["api", "", "007", "TRUE", "=A(\"b\";1)"].map(cell);
        assert_eq!(cells, ["api", "", r#"="007""#, r#"="TRUE""#, r#"="=A(""b"""&CHAR(59)&"1)""#]);
        assert_eq!(cell(&"1".repeat(121)), format!(r#"="{}"&"1""#, "1".repeat(120)));
    }
}
