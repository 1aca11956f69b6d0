//! Chooses the rules of a tenant that an emergency evaluation needs: the alerting rules, and the recording rules that
//! they read directly or through others.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::TimestampMs;
use pharos_model::labels::METRIC_NAME;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::{RecordingRule, Rule};
use pharos_rules::inputs::{self, Input};

#[derive(Debug)]
pub(crate) struct Plan {
    pub groups: Vec<Arc<ConfiguredGroup>>,
    /// The inputs of each needed rule, or the reason why it cannot be evaluated.
    pub needed: BTreeMap<RuleId, Result<Vec<PlannedInput>, String>>,
}

/// The indexes of a group in the plan and of a rule in that group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RuleId {
    pub group: usize,
    pub rule: usize,
}

#[derive(Debug)]
pub(crate) struct PlannedInput {
    pub input: Input,
    /// The recording rules whose series it can match.
    pub producers: Vec<RuleId>,
}

impl Plan {
    pub(crate) fn new(groups: Vec<Arc<ConfiguredGroup>>) -> Self {
        let mut plan = Self { groups, needed: BTreeMap::new() };
        let all = (0..plan.groups.len()).flat_map(|group| plan.rules_of(group));
        let (recording, mut pending): (Vec<_>, Vec<_>) = all.partition(|id| plan.recording_rule(*id).is_some());
        while let Some(id) = pending.pop() {
            if plan.needed.contains_key(&id) {
                continue;
            }
            let inputs = plan.inputs_of(id, &recording);
            pending.extend(inputs.iter().flatten().flat_map(|input| &input.producers));
            plan.needed.insert(id, inputs);
        }
        plan
    }

    pub(crate) fn rules_of(&self, group: usize) -> impl Iterator<Item = RuleId> {
        (0..self.groups[group].group.rules.len()).map(move |rule| RuleId { group, rule })
    }

    pub(crate) fn rule(&self, id: RuleId) -> &Rule {
        &self.groups[id.group].group.rules[id.rule]
    }

    pub(crate) fn recording_rule(&self, id: RuleId) -> Option<&RecordingRule> {
        match self.rule(id) {
            Rule::Recording(rule) => Some(rule),
            Rule::Alerting(_) => None,
        }
    }

    /// Returns whether a slot of the group reads and writes its samples at `ts`.
    pub(crate) fn is_slot(&self, group: usize, ts: TimestampMs) -> bool {
        let configured = &self.groups[group];
        let slot = ts + configured.group.query_offset_ms.unwrap_or(0);
        configured.slots().newest(slot) == slot
    }

    /// Returns each input, and how far before a slot its window starts.
    pub(crate) fn reaches(&self) -> impl Iterator<Item = (&Input, i64)> {
        self.needed.iter().flat_map(|(id, inputs)| {
            let at = self.groups[id.group].group.samples_at(0);
            inputs.iter().flatten().map(move |it| (&it.input, it.input.window(at).start_ms.saturating_neg().max(0)))
        })
    }

    fn inputs_of(&self, id: RuleId, recording: &[RuleId]) -> Result<Vec<PlannedInput>, String> {
        if !self.groups[id.group].group.source_tenants.is_empty() {
            return Err("it reads other tenants".to_owned());
        }

        let inputs = inputs::of_expression(self.rule(id).source())?;
        if let Rule::Alerting(rule) = self.rule(id) {
            // Such a rule is a heartbeat, which must not vouch for the cluster.
            if inputs.is_empty() {
                return Err("it reads no series".to_owned());
            }
            if rule.labels.values().any(|template| !template.is_plain() && calls_query(template.text())) {
                return Err("its labels depend on a query".to_owned());
            }
        }

        let planned = |input: Input| {
            let is_read = |id: &RuleId| self.recording_rule(*id).is_some_and(|rule| can_read(&input, rule));
            PlannedInput { producers: recording.iter().copied().filter(is_read).collect(), input }
        };
        Ok(inputs.into_iter().map(planned).collect())
    }
}

fn calls_query(template: &str) -> bool {
    template.split(|c: char| !c.is_alphanumeric() && !"._".contains(c)).any(|word| word == "query")
}

fn can_read(input: &Input, rule: &RecordingRule) -> bool {
    input.allows(METRIC_NAME, &rule.name) && rule.labels.iter().all(|(name, value)| input.allows(name, value))
}
