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
    with_texts(batch, cell)
}

/// Changes only the texts that a spreadsheet would run, so that other programs can still read the rest.
pub(super) fn with_protected_formulas(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    with_texts(batch, |text| if has_formula(text) { cell(text) } else { text.to_owned() })
}

fn with_texts(batch: &RecordBatch, cell: fn(&str) -> String) -> Result<RecordBatch, ArrowError> {
    let protect = |column: &ArrayRef| -> ArrayRef {
        match column.as_string_opt::<i32>() {
            Some(texts) => Arc::new(texts.iter().map(|text| text.map(cell)).collect::<StringArray>()),
            None => Arc::clone(column),
        }
    };
    let names = batch.schema_ref().fields().iter().map(|field| cell(field.name()));
    RecordBatch::try_from_iter(names.zip(batch.columns().iter().map(protect)))
}

/// Returns whether a text, or a part that may become a cell of its own, is a formula. Numbers such as `+Inf` are not.
fn has_formula(text: &str) -> bool {
    let mut parts = text.split([';', '\t', '\n', '\r']).map(str::trim_start);
    parts.any(|part| part.len() > 1 && part.starts_with(['=', '+', '-', '@']) && part.parse::<f64>().is_err())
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
    fn numbers_and_words_are_no_formulas() {
        assert_eq!(["=1+1", "+A1", "-1+A1", "@SUM(A1)", " =A1", "a;=A1"].map(has_formula), [true; 6]);
        assert_eq!(["+Inf", "-1.5e3", "-", "a=b", "007", ""].map(has_formula), [false; 6]);
    }

    #[test]
    fn only_plain_words_are_written_as_they_are() {
        let cells = ["api", "", "007", "TRUE", "=A(\"b\";1)"].map(cell);
        assert_eq!(cells, ["api", "", r#"="007""#, r#"="TRUE""#, r#"="=A(""b"""&CHAR(59)&"1)""#]);
        assert_eq!(cell(&"1".repeat(121)), format!(r#"="{}"&"1""#, "1".repeat(120)));
    }
}
