//! Finds the silences that match an alert without trying all of them.

use std::collections::HashMap;
use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, MatchOp, TimestampMs};

use super::{Silence, SilenceState};

/// Silences by one label that an alert must have in order to match them.
#[derive(Debug, Default)]
pub struct Index {
    /// Keyed by label name and then by value.
    by_label: HashMap<String, HashMap<String, Vec<Arc<Silence>>>>,
    /// The silences that require no particular label.
    others: Vec<Arc<Silence>>,
}

impl Index {
    /// Files each silence under the label that the fewest silences require, because many often share an `alertname`.
    pub(super) fn new<'a>(silences: impl Iterator<Item = &'a Arc<Silence>> + Clone) -> Self {
        let mut uses: HashMap<(&str, &str), usize> = HashMap::new();
        for label in silences.clone().flat_map(|silence| required_labels(silence)) {
            *uses.entry(label).or_default() += 1;
        }
        let mut index = Self::default();
        for silence in silences {
            let list = match required_labels(silence).min_by_key(|label| uses[label]) {
                Some((name, value)) => index.by_label.entry(name.into()).or_default().entry(value.into()).or_default(),
                None => &mut index.others,
            };
            list.push(silence.clone());
        }
        index
    }

    /// Returns the active silences that match `labels`, sorted by id.
    pub fn silenced_by(&self, labels: &LabelSet, now: TimestampMs) -> Vec<&Silence> {
        let filed = labels.iter().filter_map(|label| self.by_label.get(label.name)?.get(label.value)).flatten();
        let mutes =
            |silence: &&Silence| silence.state(now) == SilenceState::Active && all_match(&silence.matchers, labels);
        let mut found: Vec<&Silence> = filed.chain(&self.others).map(|silence| &**silence).filter(mutes).collect();
        found.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        found
    }
}

fn required_labels(silence: &Silence) -> impl Iterator<Item = (&str, &str)> {
    let required = silence.matchers.iter().filter(|it| it.op == MatchOp::Equal && !it.value.is_empty());
    required.map(|it| (it.name.as_str(), it.value.as_str()))
}
