//! Truncation of texts that exceed a service's limit. The cut is marked in the same way as in the Alertmanager.

const MARK: &str = "…";

/// Truncates `text` to at most `max` Unicode code points.
pub(super) fn truncate_chars(text: &str, max: usize) -> String {
    if text.char_indices().nth(max).is_none() {
        return text.to_owned();
    }
    // There is no room for the mark.
    if max <= 3 {
        return text.chars().take(max).collect();
    }
    text.chars().take(max - 1).chain(MARK.chars()).collect()
}

/// Truncates `text` to at most `max` bytes, without splitting a character.
pub(super) fn truncate_bytes(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    if max < MARK.len() {
        return ".".repeat(max);
    }
    format!("{}{MARK}", &text[..text.floor_char_boundary(max - MARK.len())])
}

/// Truncates `text` so that it takes at most `max` bytes inside a JSON string.
pub(super) fn truncate_json_bytes(text: &str, max: usize) -> String {
    let mut bytes = 0;
    let overflow = text.char_indices().find(|(_, character)| {
        bytes += match character {
            '"' | '\\' | '\n' | '\r' | '\t' => 2,
            '\0'..' ' => "\\u0000".len(),
            other => other.len_utf8(),
        };
        bytes > max
    });
    truncate_bytes(text, overflow.map_or(text.len(), |(at, _)| at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_are_counted_and_not_bytes() {
        for (text, max, cut) in
            [("aäöü", 4, "aäöü"), ("aäöüe", 4, "aäö…"), ("abcde", 3, "abc"), ("abcde", 0, ""), ("", 0, "")]
        {
            assert_eq!(truncate_chars(text, max), cut, "{text} {max}");
        }
    }

    #[test]
    fn bytes_are_cut_between_letters() {
        for (text, max, cut) in [
            ("abcdef", 6, "abcdef"),
            ("abcdefg", 6, "abc…"),
            ("aäöüe", 7, "aä…"),
            ("abcdef", 3, "…"),
            ("abcdef", 2, ".."),
        ] {
            assert_eq!(truncate_bytes(text, max), cut, "{text} {max}");
        }
    }
}
