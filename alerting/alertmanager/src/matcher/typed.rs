//! Parses the matchers that a person has typed into a form. The classic grammar reads nearly any mistake as a part of a
//! value, and a silence with that value mutes nothing.

use pharos_model::matcher::Matcher;

use super::{DisplayMatcher, Grammar, MatcherError, parse_matchers, utf8};

/// Like [`parse_matchers`], but a line break also separates matchers, and a value that looks like a mistake is refused.
pub fn parse_typed(text: &str, grammar: Grammar) -> Result<Vec<Matcher>, MatcherError> {
    let text = text.trim();
    let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);

    let mut all = Vec::new();
    for line in inner.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let matchers = parse_matchers(line, grammar)?.value;
        let is_strict = utf8::matchers(line).is_ok_and(|strict| strict == matchers);
        if let Some(doubtful) = matchers.iter().find(|matcher| is_doubtful(&matcher.value, line, is_strict)) {
            return Err(MatcherError(format!(
                "this would be read as the one matcher {}: separate matchers with commas, and put values in straight double quotes",
                DisplayMatcher(doubtful)
            )));
        }
        all.extend(matchers);
    }
    Ok(all)
}

/// `is_strict` says whether the UTF-8 grammar reads the line in the same way.
fn is_doubtful(value: &str, line: &str, is_strict: bool) -> bool {
    let has_syntax = value.is_empty() || value.contains([' ', '\t', '=', '~', '\'', '`']);
    let looks_wrong = value.starts_with(['“', '‘', '„']) || (has_syntax && !is_strict);
    looks_wrong && !line.contains(&format!("\"{value}\""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matcher::display_all;

    fn read(text: &str) -> Result<String, MatcherError> {
        parse_typed(text, Grammar::Either).map(|matchers| display_all(&matchers))
    }

    #[test]
    fn commas_and_line_breaks_separate_matchers() {
        for text in ["a=b, c!=d", "a=b\nc!=d", "{\n  a=\"b\",\n  c!=\"d\",\n}"] {
            assert_eq!(read(text).unwrap(), r#"a="b",c!="d""#, "{text}");
        }
        assert_eq!(read(r#"a=~"10\.0 .*""#).unwrap(), r#"a=~"10\\.0 .*""#);
        assert_eq!(read(r#"http.route="/a=b", c="""#).unwrap(), r#"http.route="/a=b",c="""#);
    }

    #[test]
    fn a_value_that_looks_like_a_mistake_is_refused() {
        for text in ["a=b c=d", "a='b'", "a=“b”", "a==b", "a=", "a=b c"] {
            assert!(read(text).unwrap_err().to_string().contains("would be read as"), "{text}");
        }
    }
}
