//! Formatting of matchers in the Alertmanager's style, which differs from PromQL's. Group keys and incident keys are
//! built from this output.

use std::fmt;

use pharos_model::labels::quote;
use pharos_model::matcher::Matcher;

use super::lex::is_reserved;

/// Formats a matcher as `name="value"`. The name is quoted too if necessary.
#[derive(Clone, Copy, Debug)]
pub struct DisplayMatcher<'a>(pub &'a Matcher);

impl fmt::Display for DisplayMatcher<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Matcher { name, op, value, .. } = self.0;
        if name.contains(is_reserved) {
            return write!(f, "{}{}{}", quote(name), op.as_str(), quote(value));
        }
        // In this form, other control characters are not escaped.
        let escaped = value.replace('\\', r"\\").replace('\n', r"\n").replace('"', r#"\""#);
        write!(f, r#"{name}{}"{escaped}""#, op.as_str())
    }
}

/// Formats matchers separated by commas, without braces.
pub fn display_all(matchers: &[Matcher]) -> String {
    let shown: Vec<String> = matchers.iter().map(|matcher| DisplayMatcher(matcher).to_string()).collect();
    shown.join(",")
}
