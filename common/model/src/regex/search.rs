//! Unanchored patterns that search within a string, as used by template functions.

use std::fmt;

use super::{COMPILED_BYTES_MAX, RegexError, compile, compile_error, emit, parser, template};

/// A pattern with the semantics of Go's `regexp` package: it matches anywhere, and its dot does not match a newline.
#[derive(Clone)]
pub struct SearchRegex {
    engine: regex::Regex,
    capture_names: Vec<Option<String>>,
}

impl SearchRegex {
    pub fn new(pattern: &str) -> Result<Self, RegexError> {
        let parsed = parser::parse(pattern, false)?;
        let engine = compile(&emit::unanchored(&parsed), COMPILED_BYTES_MAX);
        let engine = engine.map_err(|error| compile_error(pattern, &error))?;
        Ok(Self { engine, capture_names: parsed.capture_names })
    }

    pub fn is_match(&self, text: &str) -> bool {
        self.engine.is_match(text)
    }

    /// Replaces every match. The replacement is a template, as for [`super::Captures::expand`]. Returns `None` if the
    /// result would be longer than `bytes_max`, which is checked before each match is expanded.
    pub fn replace_all(&self, text: &str, replacement: &str, bytes_max: usize) -> Option<String> {
        let mut out = String::new();
        let mut from = 0;
        for captures in self.engine.captures_iter(text) {
            let found = captures.get(0)?.range();
            out.push_str(&text[from..found.start]);
            from = found.end;
            if out.len() + template::expanded_len(replacement, &self.capture_names, &captures) > bytes_max {
                return None;
            }
            out.push_str(&template::expand(replacement, &self.capture_names, &captures));
        }
        out.push_str(&text[from..]);
        (out.len() <= bytes_max).then_some(out)
    }
}

impl fmt::Debug for SearchRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SearchRegex({:?})", self.engine.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_within_a_text() {
        let pattern = SearchRegex::new("(a)(b+)").unwrap();
        assert!(pattern.is_match("xxabbx") && !pattern.is_match("ba"));
        assert_eq!(pattern.replace_all("ab cabb", "<$2-${1}>", 13).unwrap(), "<b-a> c<bb-a>");
        assert_eq!(pattern.replace_all("ab cabb", "<$2-${1}>", 12), None);
        assert!(SearchRegex::new("^a$").unwrap().is_match("a") && !SearchRegex::new("^a$").unwrap().is_match("xa"));
        assert!(!SearchRegex::new("a.b").unwrap().is_match("a\nb"));
        for (pattern, error) in [("a(", "missing closing ): `a(`"), ("[a(?-s)", "missing closing ]: `[a(?-s)`")] {
            assert_eq!(SearchRegex::new(pattern).unwrap_err().to_string(), format!("error parsing regexp: {error}"));
        }
    }
}
