//! Matchers as the Alertmanager writes them, which is not PromQL's way: group keys and incident keys are made of these texts.

use std::fmt;

use pharos_model::labels::quote;
use pharos_model::matcher::Matcher;

use super::lex::is_reserved;

/// `name="value"`, the name in quotes too if it needs them.
#[derive(Clone, Copy, Debug)]
pub struct DisplayMatcher<'a>(pub &'a Matcher);

impl fmt::Display for DisplayMatcher<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Matcher { name, op, value, .. } = self.0;
        if name.contains(is_reserved) {
            return write!(f, "{}{}{}", quote(name), op.as_str(), quote(value));
        }
        // Here other control characters stay as they are.
        let escaped = value.replace('\\', r"\\").replace('\n', r"\n").replace('"', r#"\""#);
        write!(f, r#"{name}{}"{escaped}""#, op.as_str())
    }
}

/// Matchers with commas between them, without braces.
pub fn display_all(matchers: &[Matcher]) -> String {
    let shown: Vec<String> = matchers.iter().map(|matcher| DisplayMatcher(matcher).to_string()).collect();
    shown.join(",")
}
