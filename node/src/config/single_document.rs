//! Refuses a file with several YAML documents, of which a node would read only the first.

/// Fails if `text` has content after a `---` line. It is for new versions only, because a stored one must stay readable.
pub fn check_single_document(text: &str) -> Result<(), String> {
    let is_empty = |line: &&str| matches!(line.split('#').next().unwrap_or_default().trim(), "" | "---" | "...");
    let trailing_bytes: usize = text.split_inclusive('\n').rev().take_while(is_empty).map(str::len).sum();
    match pharos_yaml::first_document(&text[..text.len() - trailing_bytes]) {
        Ok((_, true)) => Err("the text after `---` would be ignored: merge it into one YAML document".to_owned()),
        // The caller's own parser reports syntax errors.
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_separator_with_content_on_both_sides_is_refused() {
        for text in
            ["", "a: 1", "---\na: 1\n", "a: 1\n---\n", "a: 1\r\n--- # end\r\n\r\n# b: 2\r\n", "a: |\n  ---\n  b\n"]
        {
            assert_eq!(check_single_document(text), Ok(()), "{text:?}");
        }
        for text in ["a: 1\n---\nb: 2", "a: 1\r\n---\r\nb: 2\r\n---\r\n", "a: 1\n--- {b: 2}", "---\n---\nb: 2"] {
            assert!(check_single_document(text).is_err(), "{text:?}");
        }
    }
}
