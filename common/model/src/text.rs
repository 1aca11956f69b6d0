//! Decodes text files in the encodings that users save them in: UTF-8 with or without a byte-order mark, and UTF-16,
//! which Windows editors and shells write. All configuration files, target lists and rule files are decoded here.

/// The error for bytes that are not valid text. Lines and columns are 1-based.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error("line {line}, column {column}: byte 0x{byte:02X} is not UTF-8; save the file as UTF-8")]
    Utf8 { line: usize, column: usize, byte: u8 },
    #[error("the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8")]
    Utf16,
}

const UTF8_MARK: [u8; 3] = [0xEF, 0xBB, 0xBF];
const UTF16_MARK_LITTLE: [u8; 2] = [0xFF, 0xFE];
const UTF16_MARK_BIG: [u8; 2] = [0xFE, 0xFF];

/// Decodes the bytes and removes any byte-order mark. Line endings are unchanged.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, NotText> {
    if let Some(rest) = bytes.strip_prefix(&UTF16_MARK_LITTLE) {
        return utf16(rest, u16::from_le_bytes);
    }
    if let Some(rest) = bytes.strip_prefix(&UTF16_MARK_BIG) {
        return utf16(rest, u16::from_be_bytes);
    }

    // UTF-8 text contains no zero bytes, so a zero next to the first character indicates UTF-16 without a byte-order
    // mark.
    match bytes.as_slice() {
        [first, 0, ..] if *first != 0 => return utf16(&bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => return utf16(&bytes, u16::from_be_bytes),
        _ => {}
    }

    if bytes.starts_with(&UTF8_MARK) {
        bytes.drain(..UTF8_MARK.len());
    }

    String::from_utf8(bytes).map_err(|error| {
        let (good, bad) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let good = String::from_utf8_lossy(good);
        let last_line = good.rsplit('\n').next().unwrap_or_default();
        let line = good.matches('\n').count() + 1;
        NotText::Utf8 { line, column: last_line.chars().count() + 1, byte: bad[0] }
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(NotText::Utf16) };
    char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect::<Result<_, _>>().map_err(|_| NotText::Utf16)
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
            utf16_of(text, u16::to_le_bytes),
            utf16_of(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn a_legacy_code_page_is_refused_with_its_place() {
        let error = decode(b"a: 1\n\xC3\xBC: B\xFCro".to_vec()).unwrap_err();
        assert_eq!(error.to_string(), "line 2, column 5: byte 0xFC is not UTF-8; save the file as UTF-8");
        assert_eq!(decode(b"\xFF\xFEa".to_vec()), Err(NotText::Utf16));
    }
}
