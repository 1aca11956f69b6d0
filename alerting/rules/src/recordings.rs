//! Follows the selectors of an alerting rule through the recording rules that they read. A recorded series has a current
//! sample even if it was computed from old ones.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::RwLock;

use crate::configured_group::ConfiguredGroup;
use crate::group::Rule;
use crate::inputs::{self, Input, fixed_name};

/// Maximum number of inputs of one rule. It also ends the search through rules that read each other.
const INPUTS_MAX: usize = 64;
/// A sample has the time at which its scrape began, so a recording rule that runs this much later may not see it yet.
const ARRIVAL_MS: i64 = 10_000;

/// The recording rules of all configured groups, by name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Recordings(Arc<RwLock<HashMap<String, Vec<Recording>>>>);

#[derive(Debug)]
struct Recording {
    expression: String,
    labels: BTreeMap<String, String>,
    interval_ms: i64,
}

impl Recordings {
    pub(crate) fn set(&self, groups: &[ConfiguredGroup]) {
        let mut by_name: HashMap<String, Vec<Recording>> = HashMap::new();
        for ConfiguredGroup { group, interval_ms, .. } in groups {
            for rule in &group.rules {
                let Rule::Recording(rule) = rule else { continue };
                let recording = Recording {
                    expression: rule.source.clone(),
                    labels: rule.labels.clone(),
                    interval_ms: *interval_ms,
                };
                by_name.entry(rule.name.clone()).or_default().push(recording);
            }
        }
        *self.0.write() = by_name;
    }

    /// Returns the inputs of an expression, and those of the recording rules that it reads by name. Fails if it cannot be
    /// told what they read.
    pub(crate) fn inputs_of(&self, expression: &str) -> Result<Vec<Input>, String> {
        let by_name = self.0.read();
        let mut inputs = inputs::of_expression(expression)?;
        let mut next = 0;
        while let Some(reader) = inputs.get(next).cloned() {
            let named = fixed_name(&reader.matchers).and_then(|name| by_name.get(name)).into_iter().flatten();
            for recording in named.filter(|it| it.labels.iter().all(|(name, value)| reader.allows(name, value))) {
                inputs[next].is_recorded = true;
                inputs.extend(inputs::of_expression_in(&recording.expression, recording.place_in(&reader))?);
                if inputs.len() > INPUTS_MAX {
                    return Err(format!("it has more than {INPUTS_MAX} selectors"));
                }
            }
            next += 1;
        }
        Ok(inputs)
    }
}

impl Recording {
    /// Returns what `reader` does to the result of this rule.
    fn place_in(&self, reader: &Input) -> Input {
        let lag_ms = reader.lag_ms.max(ARRIVAL_MS).saturating_add(self.interval_ms);
        let mut place = Input { lag_ms, ..reader.clone() };
        place.preserved.remove(self.labels.keys());
        // A range over recorded values is like a subquery.
        place.needs_all_samples |= reader.range_ms > 0;
        place
    }
}
