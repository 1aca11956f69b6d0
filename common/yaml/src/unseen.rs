//! Hints about problems that are easy to overlook in a line that fails to parse: Unicode lookalikes of spaces and
//! quotes, and Markdown code fences.

/// Returns a hint about `line`, counted from 1, or about the line before it, because the parser may notice a problem
/// one line late.
pub fn hint(text: &str, line: usize) -> Option<String> {
    let lines = text.lines().enumerate().take(line).skip(line.saturating_sub(2));
    lines.filter_map(|(i, shown)| of_line(shown).map(|odd| format!("line {}, {odd}", i + 1))).last()
}

/// Returns a warning about the first value that starts with a typographic quote, which becomes part of the value.
pub fn odd_quote(text: &str) -> Option<String> {
    let code = text.lines().map(|line| line.split(" #").next().unwrap_or_default());
    let odd = code.enumerate().filter(|(_, line)| !line.trim_start().starts_with('#'));
    odd.filter_map(|(i, line)| Some((i + 1, of_line(line)?)))
        .find(|(_, odd)| odd.contains("a quote"))
        .map(|(line, odd)| format!("line {line}, {odd}: it is a part of the value"))
}

fn of_line(line: &str) -> Option<String> {
    if line.trim_start().starts_with("```") {
        return Some("column 1: ``` belongs to Markdown, take the line out".to_owned());
    }
    let mut before = ' ';
    for (at, c) in line.chars().enumerate() {
        let odd = match c {
            _ if looks_like_space(c) && matches!(before, ' ' | ':' | '-' | ',') => "a space",
            '“' | '”' | '„' | '‘' | '’' if !before.is_alphanumeric() => "a quote",
            _ => {
                before = c;
                continue;
            }
        };
        return Some(format!("column {}: U+{:04X} looks like {odd} but is not one", at + 1, c as u32));
    }
    None
}

fn looks_like_space(c: char) -> bool {
    !c.is_ascii() && (c.is_whitespace() || matches!(c, '\u{200B}'..='\u{200F}' | '\u{2060}' | '\u{FEFF}'))
}

#[cfg(test)]
mod tests {
    use super::{hint, odd_quote};

    #[test]
    fn typographic_quotes_are_reported_only_at_the_start_of_values() {
        let odd = odd_quote("a: 1\njobs: [\u{201c}b\u{201d}]\n").unwrap();
        assert_eq!(odd, "line 2, column 8: U+201C looks like a quote but is not one: it is a part of the value");
        assert_eq!(odd_quote("# \u{201c}a\u{201d}\nb: 1 # \u{201c}c\u{201d}\nd: it\u{2019}s\n"), None);
    }

    #[test]
    fn characters_that_look_like_others_are_named() {
        for (text, line, expected) in [
            ("a:\n  b:\u{a0}1\n  c: 2", 3, Some("line 2, column 5: U+00A0 looks like a space but is not one")),
            ("a: \u{201c}b\u{201d}", 1, Some("line 1, column 4: U+201C looks like a quote but is not one")),
            ("```yaml\na: 1", 1, Some("line 1, column 1: ``` belongs to Markdown, take the line out")),
            ("a: it\u{2019}s 10\u{a0}km\nb", 2, None),
            ("a:\u{a0}1\nb\nc", 3, None),
            ("", 1, None),
        ] {
            assert_eq!(hint(text, line).as_deref(), expected, "{text}");
        }
    }
}
