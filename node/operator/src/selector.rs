//! Kubernetes label selectors, as objects and in the syntax of `kubectl --selector`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::sources::is_object_name;

pub type Labels = BTreeMap<String, String>;

/// Maximum length of a label's value, and of its name without the prefix.
const LABEL_BYTES_MAX: usize = 63;

/// Requirements that must all hold. The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Selector(pub(crate) Vec<Requirement>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Requirement {
    pub(crate) key: String,
    pub(crate) operator: Operator,
    pub(crate) values: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum Operator {
    #[serde(skip)]
    Equals,
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Written {
    match_labels: Option<Labels>,
    match_expressions: Option<Vec<Expression>>,
}

#[derive(Deserialize)]
struct Expression {
    key: String,
    operator: Operator,
    values: Option<Vec<String>>,
}

impl Selector {
    pub fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|Requirement { key, operator, values }| {
            let is_among = labels.get(key).is_some_and(|value| values.contains(value));
            match operator {
                Operator::Equals | Operator::In => is_among,
                Operator::NotIn => !is_among,
                Operator::Exists => labels.contains_key(key),
                Operator::DoesNotExist => !labels.contains_key(key),
            }
        })
    }

    pub(crate) fn equals(key: &str, value: &str) -> Self {
        Self(vec![Requirement { key: key.to_owned(), operator: Operator::Equals, values: vec![value.to_owned()] }])
    }

    /// Reads `matchLabels` and `matchExpressions`, without checking the syntax of their names and values.
    pub(crate) fn read(object: &Value) -> Result<Self, String> {
        let written = Option::<Written>::deserialize(object).map_err(|error| error.to_string())?.unwrap_or_default();
        let exact = written.match_labels.into_iter().flatten().flat_map(|(key, value)| Self::equals(&key, &value).0);
        let sets = written.match_expressions.into_iter().flatten().map(|Expression { key, operator, values }| {
            Requirement { key, operator, values: values.unwrap_or_default() }
        });
        Ok(Self(exact.chain(sets).collect()))
    }

    /// Applies the rules of Kubernetes for names and values.
    pub(crate) fn checked(self) -> Result<Self, String> {
        let is_word = |word: &str| {
            word.len() <= LABEL_BYTES_MAX && is_object_name(word) && word.ends_with(|c: char| c.is_ascii_alphanumeric())
        };
        for Requirement { key, operator, values } in &self.0 {
            if !key.split_once('/').map_or(is_word(key), |(prefix, name)| is_object_name(prefix) && is_word(name)) {
                return Err(format!("{key:?} is not a valid label name"));
            }
            if let Some(value) = values.iter().find(|value| !value.is_empty() && !is_word(value)) {
                return Err(format!("{value:?} is not a valid label value"));
            }
            if values.is_empty() != matches!(operator, Operator::Exists | Operator::DoesNotExist) {
                let wanted = if values.is_empty() { "needs" } else { "takes no" };
                return Err(format!("the operator {operator:?} for {key:?} {wanted} values"));
            }
        }
        Ok(self)
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut is_in_set = false;
        let terms = text.split(move |c| {
            is_in_set = (is_in_set || c == '(') && c != ')';
            c == ',' && !is_in_set
        });
        let terms = terms.map(str::trim).filter(|term| !term.is_empty());
        Self(terms.map(requirement).collect()).checked()
    }
}

/// Splits one term. A malformed term yields an invalid name or value.
fn requirement(term: &str) -> Requirement {
    let set = term.strip_suffix(')').and_then(|term| term.split_once('('));
    let set_with = |word: &str| set.and_then(|(head, values)| Some((head.trim_end().strip_suffix(word)?, values)));
    let forms = [
        (Operator::In, set_with(" in")),
        (Operator::NotIn, set_with(" notin").or(term.split_once("!="))),
        (Operator::Equals, term.split_once("==").or(term.split_once('='))),
    ];
    let found = forms.into_iter().find_map(|(operator, parts)| Some((operator, parts?)));
    let (key, operator, values) = match (found, term.strip_prefix('!')) {
        (Some((operator, (key, values))), _) => {
            (key, operator, values.split(',').map(|it| it.trim().to_owned()).collect())
        }
        (None, Some(key)) => (key, Operator::DoesNotExist, Vec::new()),
        (None, None) => (term, Operator::Exists, Vec::new()),
    };
    Requirement { key: key.trim().to_owned(), operator, values }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted = self.0.clone();
        sorted.sort_by(|one, other| one.key.cmp(&other.key));
        let terms = sorted.into_iter().map(|Requirement { key, operator, mut values }| {
            values.sort_unstable();
            let values = values.join(",");
            match operator {
                Operator::Equals => format!("{key}={values}"),
                Operator::In => format!("{key} in ({values})"),
                Operator::NotIn => format!("{key} notin ({values})"),
                Operator::Exists => key,
                Operator::DoesNotExist => format!("!{key}"),
            }
        });
        f.write_str(&terms.collect::<Vec<_>>().join(","))
    }
}

impl TryFrom<Value> for Selector {
    type Error = String;

    fn try_from(written: Value) -> Result<Self, String> {
        written.as_str().map_or_else(|| Self::read(&written)?.checked(), str::parse)
    }
}

impl From<Selector> for String {
    fn from(selector: Selector) -> Self {
        selector.to_string()
    }
}
