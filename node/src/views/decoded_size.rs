//! Estimates the memory of a response from its JSON, so that it is charged before it is decoded.
//!
//! The length says little: `"a",` takes 4 bytes in a response, and about 100 until the lists have been merged. The
//! sizes here include the spare room of growing lists and the copies of a merge, but not the text itself.

/// A label set or a histogram. A series is two objects.
pub(super) const OBJECT_BYTES: usize = 192;
/// A label name or value in a lookup, or an annotation.
pub(super) const LISTED_STRING_BYTES: usize = 96;
/// The depth of the lists with those strings.
const LIST_DEPTH: usize = 2;
/// A sample, a bucket or a span.
const ARRAY_BYTES: usize = 16;
/// A float, or the length of a label.
const STRING_BYTES: usize = 8;
/// A label while its set is being decoded. Only one set is at a time.
const MAP_ENTRY_BYTES: usize = 256;

/// The JSON need not be valid, because decoding stops at the first error.
pub(super) fn structure_bytes(json: &[u8]) -> usize {
    let mut bytes = 0;
    let mut depth = 0_usize;
    let mut entries = 0;
    let mut entries_max = 0;

    let mut rest = json.iter();
    while let Some(byte) = rest.next() {
        match byte {
            b'{' | b'[' => {
                bytes += if *byte == b'{' { OBJECT_BYTES } else { ARRAY_BYTES };
                depth += 1;
                entries = 0;
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            b':' => {
                entries += 1;
                entries_max = entries_max.max(entries);
            }
            b'"' => {
                bytes += if depth <= LIST_DEPTH { LISTED_STRING_BYTES } else { STRING_BYTES };
                while rest.find(|it| matches!(it, b'"' | b'\\')) == Some(&b'\\') {
                    rest.next();
                }
            }
            _ => {}
        }
    }

    bytes + entries_max * MAP_ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_of_a_string_is_no_structure() {
        assert_eq!(structure_bytes(br#"["[{:\"[\\","b"]"#), ARRAY_BYTES + 2 * LISTED_STRING_BYTES);
    }
}
