//! Relabelling rules, which rewrite, keep or drop a label set, as Prometheus applies them to targets and samples.
//!
//! This module does not depend on where the labels come from. A dropped set is reported as `false`, never as an empty
//! set.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;
use std::sync::LazyLock;

use md5::{Digest, Md5};
use pharos_model::fixed_bound::FixedBound;
use pharos_model::labels::{LabelSetBuilder, TYPE_LABEL, UNIT_LABEL, quote};
use pharos_model::regex::LabelRegex;
use pharos_model::{Metadata, MetricType};
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};

use crate::block::{IsZero, Validate, block, zero_is_default};
use crate::error::Invalid;
use crate::name_validation::NameValidation;
use crate::scalar::names;

names! {
    /// The action of a rule. Names are case-insensitive.
    pub enum Action {
        Replace = "replace",
        Keep = "keep",
        Drop = "drop",
        KeepEqual = "keepequal",
        DropEqual = "dropequal",
        HashMod = "hashmod",
        LabelMap = "labelmap",
        LabelDrop = "labeldrop",
        LabelKeep = "labelkeep",
        Lowercase = "lowercase",
        Uppercase = "uppercase",
    }
    bad = |text: &str| match text {
        "" => "relabel action cannot be empty".to_owned(),
        text => format!("unknown relabel action {}", quote(text)),
    };
    fold = str::to_ascii_lowercase;
}

block! {
    /// One relabelling rule.
    pub struct RelabelConfig {
        keys {
            source_labels: SourceLabels,
            /// The separator between the values of the source labels. Default `;`.
            separator [always]: String = DEFAULT_SEPARATOR.into(),
            /// Default `(.*)`. A key without a value is the empty pattern, which matches only the empty string.
            regex: Pattern = DEFAULT_REGEX.clone(),
            modulus: u64,
            target_label: String,
            /// Default `$1`.
            replacement [always]: String = DEFAULT_REPLACEMENT.into(),
            action: Action = Action::Replace,
        }
    }
}

impl Validate for RelabelConfig {
    const EMPTY: &'static str = "empty or null relabeling rule";
}

/// Maximum number of bytes that relabelling may add to a label set. Each rule can double its size, so a few dozen rules
/// would otherwise exhaust the memory.
pub const GROWTH_BYTES_MAX: usize = 1 << 20;
/// What a new label counts besides its name and value.
const LABEL_BYTES: usize = 64;

const DEFAULT_SEPARATOR: &str = ";";
const DEFAULT_PATTERN: &str = "(.*)";
const DEFAULT_REPLACEMENT: &str = "$1";

static DEFAULT_REGEX: LazyLock<Pattern> = LazyLock::new(|| {
    let regex = LabelRegex::new(DEFAULT_PATTERN).expect("the default pattern compiles");
    Pattern { regex, is_default: true }
});

/// Label names, printed on one line as Prometheus does.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(transparent)]
pub struct SourceLabels(pub Vec<String>);

impl Serialize for SourceLabels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_saphyr::FlowSeq(&self.0).serialize(serializer)
    }
}

zero_is_default! { SourceLabels }

/// A compiled regular expression that must match the whole value. It is cheap to clone. Two patterns are equal if their
/// source strings are.
#[derive(Clone)]
pub struct Pattern {
    regex: LabelRegex,
    /// Whether the file did not set the pattern. Actions that take no pattern reject an explicit one even if it equals
    /// the default.
    is_default: bool,
}

impl Pattern {
    pub fn new(pattern: &str) -> Result<Self, Invalid> {
        let regex = LabelRegex::new(pattern).map_err(|e| Invalid::new(e.to_string()))?;
        Ok(Self { regex, is_default: false })
    }

    pub fn as_str(&self) -> &str {
        self.regex.pattern()
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl IsZero for Pattern {
    fn is_zero(&self) -> bool {
        self.is_default
    }

    fn zero() -> Result<Self, Invalid> {
        Self::new("")
    }
}

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl Serialize for Pattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl RelabelConfig {
    /// Checks that the rule's keys are valid for its action, using `validation` for label names.
    pub fn validate(&self, validation: NameValidation) -> Result<(), Invalid> {
        use Action as A;
        let action = self.action;
        let refuse = |text: String| Err(Invalid::new(text));
        if self.modulus == 0 && action == A::HashMod {
            return refuse("relabel configuration for hashmod requires non-zero modulus".into());
        }

        let equal = matches!(action, A::KeepEqual | A::DropEqual);
        let changes_case = matches!(action, A::Lowercase | A::Uppercase);
        let needs_target = equal || changes_case || matches!(action, A::Replace | A::HashMod);
        if needs_target && self.target_label.is_empty() {
            return refuse(format!("relabel configuration for {action} action requires 'target_label' value"));
        }

        let target_ok = match action {
            A::Replace if self.target_label.contains('$') => is_label_template(&self.target_label, validation),
            _ => !needs_target || validation.is_label_name(&self.target_label),
        };
        if !target_ok {
            return refuse(format!("{} is invalid 'target_label' for {action} action", quote(&self.target_label)));
        }

        if (changes_case || equal) && self.replacement != DEFAULT_REPLACEMENT {
            return refuse(format!("'replacement' can not be set for {action} action"));
        }
        if action == A::LabelMap && !is_label_template(&self.replacement, validation) {
            return refuse(format!("{} is invalid 'replacement' for {action} action", quote(&self.replacement)));
        }

        let sets_type = action == A::Replace && self.target_label == TYPE_LABEL;
        let is_type = MetricType::parse(&self.replacement).is_some_and(|parsed| parsed.as_str() == self.replacement);
        if sets_type && !is_type && !self.replacement.is_empty() && !self.replacement.contains('$') {
            let replacement = quote(&self.replacement);
            return refuse(format!("{replacement} is invalid 'replacement' for {action} action on {TYPE_LABEL}"));
        }

        let plain = self.modulus == 0 && self.separator == DEFAULT_SEPARATOR && self.replacement == DEFAULT_REPLACEMENT;
        if equal && !(plain && self.regex.is_zero()) {
            return refuse(format!(
                "{action} action requires only 'source_labels' and `target_label`, and no other fields"
            ));
        }
        let by_name = matches!(action, A::LabelDrop | A::LabelKeep);
        if by_name && !(plain && self.source_labels.0.is_empty() && self.target_label.is_empty()) {
            return refuse(format!("{action} action requires only 'regex', and no other fields"));
        }
        Ok(())
    }

    /// Applies the rule, and returns whether the set is kept, or `None` if it would grow by more than `room` bytes.
    /// The actions that select labels by their names leave those in `reserved` alone.
    fn apply(
        &self,
        labels: &mut LabelSetBuilder,
        validation: NameValidation,
        reserved: &[&str],
        room: &mut usize,
    ) -> Option<bool> {
        let source = self.source_value(labels)?;
        let value = match self.action {
            Action::Keep => return Some(self.regex.regex.is_match(&source)),
            Action::Drop => return Some(!self.regex.regex.is_match(&source)),
            Action::KeepEqual => return Some(labels.get(&self.target_label).unwrap_or_default() == source),
            Action::DropEqual => return Some(labels.get(&self.target_label).unwrap_or_default() != source),
            Action::Replace => {
                let Some(captures) = self.regex.regex.captures(&source) else { return Some(true) };
                let bytes = captures.expanded_len(&self.target_label) + captures.expanded_len(&self.replacement);
                if bytes > GROWTH_BYTES_MAX {
                    return None;
                }
                let target = captures.expand(&self.target_label);
                let value = captures.expand(&self.replacement);
                return (!validation.is_label_name(&target) || set_within(labels, &target, &value, room))
                    .then_some(true);
            }
            Action::Lowercase => source.to_lowercase(),
            Action::Uppercase => source.to_uppercase(),
            Action::HashMod => hash_modulus(&source, self.modulus).to_string(),
            Action::LabelMap => return self.map_names(labels, reserved, room).then_some(true),
            Action::LabelDrop | Action::LabelKeep => {
                let keeps = self.action == Action::LabelKeep;
                labels.retain(|label| reserved.contains(&label.name) || self.regex.regex.is_match(label.name) == keeps);
                return Some(true);
            }
        };

        set_within(labels, &self.target_label, &value, room).then_some(true)
    }

    /// Returns the values of the source labels, joined by the separator, or `None` if that is too long. An absent label
    /// has an empty value.
    fn source_value<'a>(&self, labels: &'a LabelSetBuilder) -> Option<Cow<'a, str>> {
        let value = |name: &String| labels.get(name).unwrap_or_default();
        match self.source_labels.0.as_slice() {
            [] => Some(Cow::Borrowed("")),
            [one] => Some(Cow::Borrowed(value(one))),
            many => {
                let values: Vec<&str> = many.iter().map(value).collect();
                let bytes: usize = values.iter().map(|value| value.len() + self.separator.len()).sum();
                (bytes <= GROWTH_BYTES_MAX).then(|| Cow::Owned(values.join(&self.separator)))
            }
        }
    }

    fn map_names(&self, labels: &mut LabelSetBuilder, reserved: &[&str], room: &mut usize) -> bool {
        let mut renamed = Vec::new();
        let mut bytes = 0;
        for label in labels.iter().filter(|label| !reserved.contains(&label.name)) {
            let Some(captures) = self.regex.regex.captures(label.name) else { continue };
            bytes += captures.expanded_len(&self.replacement);
            if bytes > GROWTH_BYTES_MAX {
                return false;
            }
            renamed.push((captures.expand(&self.replacement), label.value.to_owned()));
        }
        renamed.iter().all(|(name, value)| reserved.contains(&name.as_str()) || set_within(labels, name, value, room))
    }
}

/// Sets a label and takes its growth from `room`. Returns `false` if there is not enough.
fn set_within(labels: &mut LabelSetBuilder, name: &str, value: &str, room: &mut usize) -> bool {
    let growth =
        labels.get(name).map_or(LABEL_BYTES + name.len() + value.len(), |old| value.len().saturating_sub(old.len()));
    let Some(left) = room.checked_sub(growth) else { return false };
    *room = left;
    labels.set(name, value);
    true
}

/// Applies the rules in order. Returns `false` if a rule drops the set, or if it grows by more than
/// [`GROWTH_BYTES_MAX`], which is logged and counted. The contents of `labels` are then unspecified.
pub fn process(labels: &mut LabelSetBuilder, rules: &[RelabelConfig], validation: NameValidation) -> bool {
    try_process(labels, rules, validation).unwrap_or_else(|| {
        FixedBound::RelabelGrowth.record_exceeded();
        false
    })
}

/// Like [`process`], but returns `None` for a set that grows too much.
pub fn try_process(labels: &mut LabelSetBuilder, rules: &[RelabelConfig], validation: NameValidation) -> Option<bool> {
    let mut room = GROWTH_BYTES_MAX;
    for rule in rules {
        if !rule.apply(labels, validation, &[], &mut room)? {
            return Some(false);
        }
    }
    Some(true)
}

/// Like [`try_process`], but the rules can also read and change `metadata`, as the labels `__type__`, `__unit__` and
/// `__help__`. An unknown type is empty. Labels of these names are removed from the set.
pub fn try_process_with_metadata(
    labels: &mut LabelSetBuilder,
    metadata: &mut Metadata,
    rules: &[RelabelConfig],
    validation: NameValidation,
) -> Option<bool> {
    const RESERVED: [&str; 3] = [TYPE_LABEL, UNIT_LABEL, "__help__"];
    for (name, value) in RESERVED.into_iter().zip([metadata.metric_type.as_str(), &metadata.unit, &metadata.help]) {
        labels.set(name, value);
    }

    let mut room = GROWTH_BYTES_MAX;
    for rule in rules {
        if labels.get(TYPE_LABEL) == Some(MetricType::Unknown.as_str()) {
            labels.remove(TYPE_LABEL);
        }
        if !rule.apply(labels, validation, &RESERVED, &mut room)? {
            return Some(false);
        }
    }

    let [metric_type, unit, help] = RESERVED.map(|name| labels.get(name).unwrap_or_default().to_owned());
    *metadata = Metadata { metric_type: MetricType::parse(&metric_type).unwrap_or_default(), unit, help };
    labels.retain(|label| !RESERVED.contains(&label.name));
    Some(true)
}

/// Returns the last eight bytes of the MD5 sum modulo `modulus`, which must not be zero.
fn hash_modulus(value: &str, modulus: u64) -> u64 {
    let sum: [u8; 16] = Md5::digest(value.as_bytes()).into();
    let [.., a, b, c, d, e, f, g, h] = sum;
    u64::from_be_bytes([a, b, c, d, e, f, g, h]) % modulus
}

/// Returns whether a template that may contain `$1`, `${1}` or `${name}` can expand to a valid label name.
fn is_label_template(text: &str, validation: NameValidation) -> bool {
    match validation {
        NameValidation::Utf8 => !text.is_empty(),
        NameValidation::Legacy => is_legacy_template(text),
    }
}

/// Returns whether the template is a valid legacy label name, assuming that each reference expands to valid characters.
fn is_legacy_template(text: &str) -> bool {
    let mut rest = text;
    let mut started = false;

    while let Some(c) = rest.chars().next() {
        if let Some(tail) = rest.strip_prefix('$') {
            let word = |s: &str| s.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count();
            let (length, tail) = match tail.strip_prefix('{') {
                Some(inner) => match inner[word(inner)..].strip_prefix('}') {
                    Some(tail) => (word(inner), tail),
                    None => return false,
                },
                None => (word(tail), &tail[word(tail)..]),
            };
            if length == 0 {
                return false;
            }
            rest = tail;
        } else if c.is_ascii_alphabetic() || c == '_' || (started && c.is_ascii_digit()) {
            rest = &rest[1..];
        } else {
            return false;
        }
        started = true;
    }
    started
}
