//! Serializes long lists of label sets or names as JSON. Like a query result, a list is serialized while it is sent.

use std::convert::Infallible;

use axum::body::Body;
use pharos_model::{LabelSet, StringList};
use pharos_query::Warning;

use super::{
    ANNOTATIONS_MAX, PIECE_BYTES, SPARE_BYTES, write_annotations, write_comma, write_labels, write_string,
    write_warnings,
};

/// A list that can be serialized as a response.
pub(crate) trait List: Send + 'static {
    fn len(&self) -> usize;
    /// Estimates the size of the serialized list.
    fn bytes(&self) -> usize;
    fn write(&self, at: usize, out: &mut Vec<u8>);
}

impl List for StringList {
    fn bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn len(&self) -> usize {
        self.len()
    }

    fn write(&self, at: usize, out: &mut Vec<u8>) {
        write_string(out, self.get(at));
    }
}

impl List for Vec<LabelSet> {
    fn bytes(&self) -> usize {
        self.first().map_or(0, |first| 2 * first.as_bytes().len()) * self.len()
    }

    fn len(&self) -> usize {
        self.len()
    }

    fn write(&self, at: usize, out: &mut Vec<u8>) {
        write_labels(out, &self[at]);
    }
}

/// Returns the body of a success response whose data is a list.
pub(crate) fn list_response(list: impl List, warnings: Vec<Warning>, infos: Vec<String>) -> Body {
    let mut pieces = Pieces { list, warnings, infos, next: Next::Beginning };
    let first = pieces.next().expect("a list has a beginning");
    if pieces.next == Next::Nothing {
        return Body::from(first);
    }
    let pieces = std::iter::once(first).chain(pieces);
    Body::from_stream(futures::stream::iter(pieces.map(Ok::<_, Infallible>)))
}

/// An iterator over a serialized list in pieces of about [`PIECE_BYTES`].
struct Pieces<T> {
    list: T,
    warnings: Vec<Warning>,
    infos: Vec<String>,
    next: Next,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Beginning,
    Item(usize),
    Nothing,
}

impl<T: List> Pieces<T> {
    /// Writes the next part and returns the position after it.
    fn write(&self, out: &mut Vec<u8>) -> Next {
        match self.next {
            Next::Beginning => {
                out.extend_from_slice(br#"{"status":"success","data":["#);
                Next::Item(0)
            }
            Next::Item(at) if at < self.list.len() => {
                write_comma(out, at);
                self.list.write(at, out);
                Next::Item(at + 1)
            }
            Next::Item(_) => {
                out.push(b']');
                write_warnings(out, &self.warnings, ANNOTATIONS_MAX);
                write_annotations(out, "infos", "info", &self.infos);
                out.push(b'}');
                Next::Nothing
            }
            Next::Nothing => Next::Nothing,
        }
    }
}

impl<T: List> Iterator for Pieces<T> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(self.list.bytes().min(PIECE_BYTES) + SPARE_BYTES);
        while self.next != Next::Nothing && out.len() < PIECE_BYTES {
            self.next = self.write(&mut out);
        }
        (!out.is_empty()).then_some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(list: impl List, warnings: &[&str]) -> Vec<Vec<u8>> {
        let warnings = warnings.iter().map(|text| Warning::from_other_server((*text).to_owned())).collect();
        Pieces { list, warnings, infos: Vec::new(), next: Next::Beginning }.collect()
    }

    fn check(list: impl List, warnings: &[&str], want: &str) {
        assert_eq!(String::from_utf8(pieces(list, warnings).concat()).unwrap(), want);
    }

    #[test]
    fn streamed_lists_equal_serialized_ones() {
        check(StringList::default(), &[], r#"{"status":"success","data":[]}"#);
        let names = StringList::from_iter(["a", "b\"c"]);
        check(names, &["cut"], r#"{"status":"success","data":["a","b\"c"],"warnings":["cut"]}"#);
        let series = LabelSet::from_pairs([("__name__", "up"), ("job", "x")]);
        check(vec![series], &[], r#"{"status":"success","data":[{"__name__":"up","job":"x"}]}"#);
    }

    #[test]
    fn a_long_list_is_streamed_in_chunks() {
        let names: Vec<String> = (0..50_000).map(|i| format!("name_{i}")).collect();
        let pieces = pieces(names.iter().map(String::as_str).collect::<StringList>(), &[]);
        assert!(pieces.len() > 5 && pieces.iter().all(|piece| piece.len() < 2 * PIECE_BYTES));
        let whole: serde_json::Value = serde_json::from_slice(&pieces.concat()).unwrap();
        assert_eq!(whole["data"], serde_json::json!(names));
    }
}
