//! Plans a replay whose results replace stored samples.
//!
//! Such a replay evaluates no rule before its range, so that readers see the samples that are stored there and will stay.

use std::sync::Arc;

use pharos_model::{TimeRange, TimestampMs};

use super::claim::{Claim, ForeignSeries, Writer};
use super::history::{History, Window};
use super::plan::{FILE_LIMITS, Plan, PlannedRule, REPLACING_LIMITS, Request, reach_ms};
use crate::configured_group::ConfiguredGroup;
use crate::group::Rule;

/// What to replace.
#[derive(Debug)]
pub struct Replacing {
    /// The groups whose recording rules are evaluated up to `end_ms`.
    pub groups: Vec<Arc<ConfiguredGroup>>,
    /// The tenant's loaded groups. Their recording rules are evaluated too if they read a rule that is.
    pub loaded: Vec<Arc<ConfiguredGroup>>,
    /// From the first slot to the present. A rule that reads another goes on for as long as it sees that one's results.
    pub range: TimeRange,
    pub end_ms: TimestampMs,
    /// If rules have missed samples up to `end_ms`, the time by which those had arrived. Each rule then goes on for as long
    /// as it reads them.
    pub missed_until_ms: Option<TimestampMs>,
    /// Where the range began, before a job resumed with the rest of it.
    pub begun_ms: TimestampMs,
    /// Whether this is a repair, of which nobody sees a preview.
    pub is_automatic: bool,
    /// These series stay as they are.
    pub foreign: Arc<ForeignSeries>,
}

impl Replacing {
    fn end_of(&self, rule: &PlannedRule) -> TimestampMs {
        let Some(missed_until_ms) = self.missed_until_ms else { return self.end_ms };
        let reach_ms = rule.selectors.iter().map(|(_, reach_ms)| *reach_ms).max().unwrap_or(0);
        let is_pinned = rule.windows.iter().any(|(_, window)| matches!(window, Window::Pinned(_)));
        // One more slot ends the series that exist only because of those samples.
        let lead_ms = reach_ms.saturating_add(rule.offset_ms() + rule.group.interval_ms);
        let end_ms = if is_pinned { missed_until_ms } else { self.end_ms.saturating_add(lead_ms) };
        end_ms.min(missed_until_ms).max(self.end_ms)
    }
}

impl Plan {
    /// `since_ms` returns the time before which a rule must be left alone.
    pub fn for_replacing(
        replacing: &Replacing,
        since_ms: impl Fn(&ConfiguredGroup, &Rule) -> TimestampMs,
        history: &dyn History,
    ) -> Result<Self, String> {
        let mut own = recording_rules(&replacing.groups);
        // A loaded rule that cannot be planned has recorded nothing, and must not keep the others from being repaired.
        own.retain(|writer| !replacing.is_automatic || history.inputs(writer.rule().source()).is_ok());
        if !replacing.is_automatic && own.len() > FILE_LIMITS.rules {
            return Err(format!("there are more than {} rules: split the file", FILE_LIMITS.rules));
        }

        let (readers, others) = split_readers(&own, without(recording_rules(&replacing.loaded), &own), history);
        let groups = [with_only(&own), with_only(&readers)].concat();

        let interval_ms = groups.iter().map(|group| group.interval_ms).max().unwrap_or(0);
        let overlap_ms = interval_ms.min(replacing.range.start_ms - replacing.begun_ms);
        let request = Request { groups, other_groups: Vec::new(), range: replacing.range, overlap_ms };
        let mut plan = Self::unscheduled(&request, REPLACING_LIMITS, |_, _| true, history)?;

        let planned: Vec<Writer> =
            plan.rules.iter().map(|rule| Writer { group: Arc::clone(&rule.group), position: rule.position }).collect();
        for (at, rule) in plan.rules.iter_mut().enumerate() {
            let siblings = planned.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, writer)| writer);
            let rivals = siblings.chain(&others).filter(|it| it.rule().name() == rule.rule().name()).cloned().collect();
            let owner = planned[at].clone();
            let foreign = Arc::clone(&replacing.foreign);
            rule.claim = Some(Arc::new(Claim { owner, rivals, is_automatic: replacing.is_automatic, foreign }));
            rule.start_ms = rule.start_ms.max(since_ms(&rule.group, rule.rule()).min(replacing.range.end_ms + 1));
            rule.end_ms = replacing.end_of(rule).min(replacing.range.end_ms);
        }

        plan.extend_readers();
        plan.checked()
    }

    /// Lets each rule go on for as long as it reads the results of another, and ends the range with the last of them.
    fn extend_readers(&mut self) {
        let present_ms = self.range.end_ms;
        let is_in_cycle: Vec<bool> = (0..self.rules.len()).map(|at| self.transitive_inputs(at)[at]).collect();
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for (reader, is_in_cycle) in is_in_cycle.iter().enumerate() {
                for (read, reach_ms) in self.rules[reader].reads.clone() {
                    let end_ms =
                        if *is_in_cycle { present_ms } else { self.rules[read].end_ms.saturating_add(reach_ms) };
                    let end_ms = end_ms.min(present_ms).max(self.rules[reader].end_ms);
                    has_grown |= std::mem::replace(&mut self.rules[reader].end_ms, end_ms) < end_ms;
                    self.rules[read].read_for_ms = self.rules[read].read_for_ms.max(Some(reach_ms));
                }
            }
        }
        self.range.end_ms = self.rules.iter().map(|rule| rule.end_ms).max().unwrap_or(present_ms);
    }
}

fn recording_rules(groups: &[Arc<ConfiguredGroup>]) -> Vec<Writer> {
    let all = groups.iter().flat_map(|group| {
        (0..group.group.rules.len()).map(move |position| Writer { group: Arc::clone(group), position })
    });
    all.filter(|writer| matches!(writer.rule(), Rule::Recording(_))).collect()
}

/// Removes from `loaded` the rule that each of `own` stands for. That has the same group, name and labels, and
/// preferably the same expression.
fn without(mut loaded: Vec<Writer>, own: &[Writer]) -> Vec<Writer> {
    let stands_for = |own: &Writer, other: &Writer| {
        own.rule().name() == other.rule().name()
            && (&own.group.file_key, &own.group.group.name) == (&other.group.file_key, &other.group.group.name)
            && own.rule().labels() == other.rule().labels()
    };

    let mut edited = Vec::new();
    for own in own {
        match loaded.iter().position(|other| stands_for(own, other) && own.rule().query() == other.rule().query()) {
            Some(at) => _ = loaded.remove(at),
            None => edited.push(own),
        }
    }
    for own in edited {
        if let Some(at) = loaded.iter().position(|other| stands_for(own, other)) {
            loaded.remove(at);
        }
    }
    loaded
}

/// Divides the `candidates` into those that read one of `own`, directly or through each other, and the rest.
fn split_readers(own: &[Writer], candidates: Vec<Writer>, history: &dyn History) -> (Vec<Writer>, Vec<Writer>) {
    let mut selectors = Vec::new();
    for candidate in &candidates {
        // A federated rule cannot be replayed, because it reads other tenants.
        let inputs = history.inputs(candidate.rule().source()).ok();
        let inputs = inputs.filter(|_| candidate.group.group.source_tenants.is_empty());
        selectors.push(inputs.map(|inputs| inputs.selectors).unwrap_or_default());
    }

    let mut is_reader = vec![false; candidates.len()];
    let mut pending: Vec<&Writer> = own.iter().collect();
    while let Some(read) = pending.pop() {
        for (at, candidate) in candidates.iter().enumerate() {
            if !is_reader[at] && reach_ms(&selectors[at], read.rule()).is_some() {
                is_reader[at] = true;
                pending.push(candidate);
            }
        }
    }

    let part = |wanted: bool| {
        let chosen = candidates.iter().zip(&is_reader).filter(|(_, is_reader)| **is_reader == wanted);
        chosen.map(|(writer, _)| writer.clone()).collect()
    };
    (part(true), part(false))
}

/// Returns the groups of the `writers`, which are in the order of their files, without their other rules.
fn with_only(writers: &[Writer]) -> Vec<Arc<ConfiguredGroup>> {
    let reduced = |of_group: &[Writer]| {
        let mut configured = ConfiguredGroup::clone(&of_group[0].group);
        configured.group.rules = of_group.iter().map(|writer| writer.rule().clone()).collect();
        Arc::new(configured)
    };
    writers.chunk_by(|one, next| Arc::ptr_eq(&one.group, &next.group)).map(reduced).collect()
}
