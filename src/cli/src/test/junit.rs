//! Formats test results as JUnit XML for CI systems.

use std::fmt::Write as _;

/// The tests of one file.
#[derive(Debug, Default)]
pub(super) struct Suite {
    name: String,
    /// The start time, in the format `2006-01-02T15:04:05`.
    pub timestamp: String,
    cases: Vec<Case>,
}

#[derive(Debug, Default)]
struct Case {
    name: String,
    failures: Vec<String>,
    /// The reason why none of the file's tests could be run.
    error: Option<String>,
}

impl Suite {
    pub(super) fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    pub(super) fn add(&mut self, name: String, failures: Vec<String>) {
        self.cases.push(Case { name, failures, error: None });
    }

    /// Records that none of the file's tests could be run.
    pub(super) fn abort(&mut self, error: String) {
        self.cases.push(Case { name: "unknown".to_owned(), error: Some(error), ..Case::default() });
    }

    /// Returns all failures and errors.
    pub(super) fn problems(&self) -> Vec<&str> {
        self.cases.iter().flat_map(|case| case.failures.iter().chain(&case.error)).map(String::as_str).collect()
    }
}

pub(super) fn xml(suites: &[Suite]) -> String {
    let mut out = "<testsuites>".to_owned();
    for suite in suites {
        let Suite { name, timestamp, cases } = suite;
        let failures: usize = cases.iter().map(|case| case.failures.len()).sum();
        let errors = cases.iter().filter(|case| case.error.is_some()).count();
        let name = escaped(name);
        let tests = cases.len();
        let _ = write!(
            out,
            "<testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" skipped=\"0\" timestamp=\"{timestamp}\">"
        );
        for case in cases {
            let _ = write!(out, "<testcase name=\"{}\">", escaped(&case.name));
            for failure in &case.failures {
                let _ = write!(out, "<failure>{}</failure>", escaped(failure));
            }
            if let Some(error) = &case.error {
                let _ = write!(out, "<error>{}</error>", escaped(error));
            }
            out.push_str("</testcase>");
        }
        out.push_str("</testsuite>");
    }
    out + "</testsuites>"
}

/// Escapes text for XML. Characters that XML cannot represent become U+FFFD.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '\t' => out.push_str("&#x9;"),
            '\n' => out.push_str("&#xA;"),
            '\r' => out.push_str("&#xD;"),
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => out.push(char::REPLACEMENT_CHARACTER),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_written_as_junit_xml() {
        let mut good = Suite::new("a.yml".into());
        good.timestamp = "2026-01-02T03:04:05".into();
        good.add("one".into(), Vec::new());
        good.add("two".into(), vec!["got <1>\n".into()]);
        let mut bad = Suite::new("b&c".into());
        bad.abort("no file".into());
        let expected = "<testsuites><testsuite name=\"a.yml\" tests=\"2\" failures=\"1\" errors=\"0\" skipped=\"0\" timestamp=\"2026-01-02T03:04:05\">\
                        <testcase name=\"one\"></testcase><testcase name=\"two\"><failure>got &lt;1&gt;&#xA;</failure></testcase></testsuite>\
                        <testsuite name=\"b&amp;c\" tests=\"1\" failures=\"0\" errors=\"1\" skipped=\"0\" timestamp=\"\">\
                        <testcase name=\"unknown\"><error>no file</error></testcase></testsuite></testsuites>";
        assert_eq!(xml(&[good, bad]), expected);
    }
}
