//! Matchers of routes and inhibition rules: the `matchers` list in one of the Alertmanager's grammars, and the legacy
//! keys `match` and `match_re`.

use std::collections::BTreeMap;

use pharos_model::labels::{is_legacy_label_name, quote};
use pharos_model::matcher::{MatchOp, Matcher};
use pharos_yaml::Position;
use pharos_yaml::decode::Located;

use super::print::{ToYamlValue, YamlValue};
use crate::matcher::{DisplayMatcher, Grammar, GrammarWarning, matcher, parse_matchers, sort};

/// The grammar with which matchers are parsed, and the warnings collected so far.
#[derive(Debug)]
pub(super) struct MatcherParser {
    pub(super) grammar: Grammar,
    pub(super) warnings: Vec<String>,
}

/// The three keys that select alerts. An alert must match all of them.
#[derive(Debug)]
pub(super) struct MatcherFields {
    pub(super) equal: BTreeMap<String, String>,
    pub(super) regex: BTreeMap<String, Option<String>>,
    pub(super) matchers: Vec<Located<String>>,
}

impl MatcherFields {
    /// Compiles all three keys into one sorted list. `position` is that of the section, and is reported for errors in
    /// the legacy keys.
    pub(super) fn compile(
        self,
        position: Position,
        matcher_parser: &mut MatcherParser,
    ) -> Result<Vec<Matcher>, (Position, String)> {
        let mut compiled = Vec::new();
        let older = |name: &String| match is_legacy_label_name(name) {
            true => Ok(()),
            false => Err((position, format!("invalid label name {}", quote(name)))),
        };

        for (name, value) in self.equal {
            older(&name)?;
            compiled.push(Matcher::equal(name, value));
        }

        for (name, value) in self.regex {
            older(&name)?;
            let value = value.ok_or_else(|| (position, format!("invalid regexp value for {}", quote(&name))))?;
            let mut regex = matcher(MatchOp::Regex, &name, &value).map_err(|error| (position, error.to_string()))?;
            // Group keys must contain the anchored pattern, as they do in the Alertmanager.
            regex.value = format!("^(?:{value})$");
            compiled.push(regex);
        }

        for Located { value: text, position } in self.matchers {
            let parsed =
                parse_matchers(&text, matcher_parser.grammar).map_err(|error| (position, error.to_string()))?;
            matcher_parser.warnings.extend(parsed.warning.map(|warning| warning_for(&text, position, &warning)));
            compiled.extend(parsed.value);
        }

        sort(&mut compiled);
        Ok(compiled)
    }
}

fn warning_for(text: &str, (line, _): Position, warning: &GrammarWarning) -> String {
    let text = quote(text);
    match warning {
        GrammarWarning::Incompatible { reason, suggestion } => {
            format!(
                "line {line}: the matcher {text} is invalid in utf8-strict-mode ({reason}); write {}",
                quote(suggestion)
            )
        }
        GrammarWarning::Ambiguous => {
            format!(
                "line {line}: the matcher {text} has a different meaning in utf8-strict-mode; the classic meaning is used"
            )
        }
    }
}

/// Returns whether `name` is a valid label name in `grammar`.
pub(super) fn is_label_name(name: &str, grammar: Grammar) -> bool {
    match grammar {
        Grammar::Classic => is_legacy_label_name(name),
        Grammar::Either | Grammar::Utf8 => !name.is_empty(),
    }
}

impl ToYamlValue for Matcher {
    fn to_yaml_value(&self) -> YamlValue {
        YamlValue::Text(DisplayMatcher(self).to_string())
    }

    fn is_zero(&self) -> bool {
        false
    }
}
