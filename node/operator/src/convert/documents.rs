//! Splits a file into its YAML or JSON documents, because the parser of configurations reads only the first one.

use pharos_config::ParseError;
use pharos_config::load::parse;
use serde_json::{Deserializer, Value};

/// Returns the documents that are not empty.
pub(super) fn read(text: &str) -> Result<Vec<Value>, ParseError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut documents = Vec::new();
    let mut lines_before = 0;
    for part in lines.chunk_by(|_, line| strip_marker(line).is_none()) {
        let joined = part.concat();
        let in_file = |error: ParseError| ParseError {
            position: error.position.map(|(line, column)| (lines_before + line, column)),
            ..error
        };
        documents.extend(values(strip_marker(&joined).unwrap_or(&joined)).map_err(in_file)?);
        lines_before += part.len();
    }
    Ok(documents)
}

/// In YAML, a line that starts with a marker always separates documents, even inside a string.
fn strip_marker(text: &str) -> Option<&str> {
    text.strip_prefix("---").or_else(|| text.strip_prefix("..."))
}

/// Parses one YAML document, or JSON values without markers between them, as `jq` prints them.
fn values(text: &str) -> Result<Vec<Value>, ParseError> {
    let mut stream = Deserializer::from_str(text).into_iter::<Value>();
    match stream.next() {
        Some(Ok(first)) if text[stream.byte_offset()..].trim_start().starts_with(['{', '[']) => {
            let all: serde_json::Result<Vec<Value>> = std::iter::once(Ok(first)).chain(stream).collect();
            all.map_err(|error| ParseError::new(Some((error.line(), error.column())), "invalid JSON".to_owned(), text))
        }
        _ => Ok(Vec::from_iter(parse::<Value>(text)?)),
    }
}
