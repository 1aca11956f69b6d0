//! Decodes text files in the encodings that users save them in: UTF-8 with or without a byte-order mark, and UTF-16
//! with one, which Windows editors and shells write. All configuration files, target lists and rule files are decoded
//! here.

use encoding_rs::{Encoding, UTF_8};

/// The error for bytes that are not valid text. Lines and columns are 1-based.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error("line {line}, column {column}: byte 0x{byte:02X} is not UTF-8; save the file as UTF-8")]
    Utf8 { line: usize, column: usize, byte: u8 },
    #[error("the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8")]
    Utf16,
    #[error("the file has zero bytes, so it is binary, UTF-32, or UTF-16 without a byte-order mark; save it as UTF-8")]
    ZeroByte,
}

/// Decodes the bytes and removes any byte-order mark. Line endings are unchanged.
pub fn decode(bytes: Vec<u8>) -> Result<String, NotText> {
    let (text, encoding, is_malformed) = UTF_8.decode(&bytes);

    if text.contains('\0') {
        Err(NotText::ZeroByte)
    } else if !is_malformed {
        Ok(text.into_owned())
    } else if encoding == UTF_8 {
        Err(locate_malformed_utf8(&bytes))
    } else {
        Err(NotText::Utf16)
    }
}

/// Returns whether a file that starts with these bytes is UTF-16, which must be decoded before it is split into lines.
pub fn is_utf16(start: &[u8]) -> bool {
    Encoding::for_bom(start).is_some_and(|(encoding, _)| encoding != UTF_8)
}

fn locate_malformed_utf8(bytes: &[u8]) -> NotText {
    let (good, bad) = bytes.split_at(Encoding::utf8_valid_up_to(bytes));
    let (good, _) = UTF_8.decode_with_bom_removal(good);
    let last_line = good.rsplit('\n').next().unwrap_or_default();
    let line = good.matches('\n').count() + 1;
    NotText::Utf8 { line, column: last_line.chars().count() + 1, byte: bad[0] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_encoding_that_marks_itself_gives_the_same_text() {
        let text = "job: büro\r\n";
        let marked = format!("\u{FEFF}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn a_legacy_code_page_is_refused_with_its_place() {
        let error = decode(b"a: 1\n\xC3\xBC: B\xFCro".to_vec()).unwrap_err();
        assert_eq!(error.to_string(), "line 2, column 5: byte 0xFC is not UTF-8; save the file as UTF-8");
        assert_eq!(decode(b"\xEF\xBB\xBFB\xFCro".to_vec()), Err(NotText::Utf8 { line: 1, column: 2, byte: 0xFC }));
        assert_eq!(decode(b"\xFF\xFEa".to_vec()), Err(NotText::Utf16));
    }

    #[test]
    fn utf16_without_a_mark_and_utf32_are_refused_for_their_zero_bytes() {
        for text in ["job: a", "job: büro"] {
            assert_eq!(decode(utf16_of(text, u16::to_le_bytes)), Err(NotText::ZeroByte));
            assert_eq!(decode(utf16_of(text, u16::to_be_bytes)), Err(NotText::ZeroByte));
        }
        assert_eq!(decode(b"\xFF\xFE\0\0a\0\0\0".to_vec()), Err(NotText::ZeroByte));
    }
}
