//! Parsing of `inhibit_rules`. The `mute` module applies them.

use std::collections::BTreeMap;

use pharos_model::labels::quote;
use pharos_model::matcher::Matcher;
use pharos_yaml::Position;
use pharos_yaml::decode::{Located, section};

use super::matchers::{MatcherFields, MatcherParser, is_label_name};
use super::print::{ToYamlValue, YamlValue};

/// A rule that mutes alerts which match the target while an alert that matches the source is firing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InhibitRule {
    pub name: String,
    pub source_matchers: Vec<Matcher>,
    pub target_matchers: Vec<Matcher>,
    /// Labels that must have the same value in source and target. A missing label counts as empty.
    pub equal: Vec<String>,
}

section! {
    struct RawInhibitRule as "common.plain" {
        "name" name: String,
        "source_match" source_equal: BTreeMap<String, String>,
        "source_match_re" source_regex: BTreeMap<String, Option<String>>,
        "source_matchers" source_matchers: Vec<Located<String>>,
        "target_match" target_equal: BTreeMap<String, String>,
        "target_match_re" target_regex: BTreeMap<String, Option<String>>,
        "target_matchers" target_matchers: Vec<Located<String>>,
        "equal" equal: Vec<String>,
    }
}

impl RawInhibitRule {
    pub(super) fn compile(
        self,
        position: Position,
        matcher_parser: &mut MatcherParser,
    ) -> Result<InhibitRule, (Position, String)> {
        if let Some(name) = self.equal.iter().find(|name| !is_label_name(name, matcher_parser.grammar)) {
            return Err((position, format!("invalid label name {} in equal list", quote(name))));
        }
        let source =
            MatcherFields { equal: self.source_equal, regex: self.source_regex, matchers: self.source_matchers };
        let target =
            MatcherFields { equal: self.target_equal, regex: self.target_regex, matchers: self.target_matchers };
        Ok(InhibitRule {
            name: self.name,
            source_matchers: source.compile(position, matcher_parser)?,
            target_matchers: target.compile(position, matcher_parser)?,
            equal: self.equal,
        })
    }
}

impl ToYamlValue for InhibitRule {
    fn to_yaml_value(&self) -> YamlValue {
        let keys: [(&str, &dyn ToYamlValue); 4] = [
            ("name", &self.name),
            ("source_matchers", &self.source_matchers),
            ("target_matchers", &self.target_matchers),
            ("equal", &self.equal),
        ];
        let given = keys.into_iter().filter(|(_, value)| !value.is_zero());
        YamlValue::Map(given.map(|(key, value)| (key.to_owned(), value.to_yaml_value())).collect())
    }

    fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}
