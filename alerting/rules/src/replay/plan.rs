//! Decides which rules a replay evaluates, in which order, and from when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, TimeRange, TimestampMs};

use super::claim::{Claim, may_write};
use super::history::{History, Inputs, Window};
use crate::configured_group::ConfiguredGroup;
use crate::group::Rule;

/// Maximum number of rules of a replacement, which includes loaded rules. A repair has all of them.
pub const REPLACED_RULES_MAX: usize = 20_000;
pub(super) const FILE_LIMITS: Limits = Limits { rules: 1000, dependencies: 10_000 };
pub(super) const REPLACING_LIMITS: Limits = Limits { rules: REPLACED_RULES_MAX, dependencies: 200_000 };
/// Maximum number of slots of all rules together.
const EVALUATIONS_MAX: i64 = 200_000_000;

/// The maximum size of a plan.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub rules: usize,
    dependencies: usize,
}

/// What to replay.
#[derive(Debug)]
pub struct Request {
    pub groups: Vec<Arc<ConfiguredGroup>>,
    /// The groups of other files. Their rules are replayed only if they record the same name as a rule of `groups`,
    /// because the stored series of that name are hidden.
    pub other_groups: Vec<Arc<ConfiguredGroup>>,
    /// The slots whose results are wanted.
    pub range: TimeRange,
    /// How long before the range the rules start, so that they know which series end at its first slot.
    pub overlap_ms: i64,
}

#[derive(Debug)]
pub struct Plan {
    pub range: TimeRange,
    /// The rules in the order of their file. Other fields refer to them by index.
    pub rules: Vec<PlannedRule>,
    /// The rules that are evaluated a slice at a time. Each reads only rules of earlier levels.
    pub(super) levels: Vec<Vec<usize>>,
    /// The other rules, which are evaluated slot by slot.
    pub(super) stepwise: Vec<usize>,
}

#[derive(Debug)]
pub struct PlannedRule {
    pub group: Arc<ConfiguredGroup>,
    /// The rule's index in its group.
    pub(super) position: usize,
    /// The rule is evaluated from this time on, which is early enough for the first slots of its readers.
    pub(super) start_ms: TimestampMs,
    /// The rule is evaluated up to this time.
    pub(super) end_ms: TimestampMs,
    /// `None` unless the rule's results replace stored samples.
    pub(super) claim: Option<Arc<Claim>>,
    /// The rules that this one reads, and how many milliseconds before its slot it reads each.
    pub(super) reads: BTreeMap<usize, i64>,
    /// The longest of those times among this rule's readers, if it has any.
    pub(super) read_for_ms: Option<i64>,
    pub(super) selectors: Vec<(Vec<Matcher>, i64)>,
    pub(super) windows: Vec<(Vec<Matcher>, Window)>,
    pub(super) needs_instant_queries: bool,
}

impl PlannedRule {
    pub fn rule(&self) -> &Rule {
        &self.group.group.rules[self.position]
    }

    /// Returns the time from which the rule is evaluated.
    pub fn start_ms(&self) -> TimestampMs {
        self.start_ms
    }

    /// Returns whether another rule of the plan, or the rule itself, reads its results.
    pub fn is_read(&self) -> bool {
        self.read_for_ms.is_some()
    }

    /// Returns whether the rule is part of a repair, which nobody watches.
    pub(super) fn is_in_repair(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.is_automatic)
    }

    pub(super) fn offset_ms(&self) -> i64 {
        self.group.group.query_offset_ms.unwrap_or(0)
    }

    /// Returns the rule's first slot that is not before `from_ms`.
    pub(super) fn first_slot(&self, from_ms: TimestampMs) -> TimestampMs {
        self.group.slots().next(from_ms.max(self.start_ms) - 1)
    }

    /// Returns how long before a slot of `reader` this rule's samples must be, to have been written by then.
    pub(super) fn delay_ms(&self, reader: &Self) -> i64 {
        let is_later = Arc::ptr_eq(&self.group, &reader.group) && self.position >= reader.position;
        self.offset_ms() + i64::from(is_later)
    }
}

impl Plan {
    /// Plans the rules that `is_wanted` selects, and the rules that those read.
    pub fn new(
        request: &Request,
        is_wanted: impl Fn(&ConfiguredGroup, &Rule) -> bool,
        history: &dyn History,
    ) -> Result<Self, String> {
        let mut plan = Self::unscheduled(request, FILE_LIMITS, is_wanted, history)?;
        plan.assign_starts();
        plan.checked()
    }

    /// Returns a plan in which all rules start and end with the request.
    pub(super) fn unscheduled(
        request: &Request,
        limits: Limits,
        is_wanted: impl Fn(&ConfiguredGroup, &Rule) -> bool,
        history: &dyn History,
    ) -> Result<Self, String> {
        let rules = needed_rules(request, limits, is_wanted, history)?;
        let mut plan = Self { range: request.range, stepwise: (0..rules.len()).collect(), rules, levels: Vec::new() };
        plan.assign_levels();
        Ok(plan)
    }

    pub(super) fn checked(self) -> Result<Self, String> {
        let slots = |rule: &PlannedRule| rule.end_ms.saturating_sub(rule.start_ms).max(0) / rule.group.interval_ms;
        let evaluations = self.rules.iter().map(slots).fold(0, i64::saturating_add);
        if evaluations > EVALUATIONS_MAX {
            return Err(format!(
                "the rules need {evaluations} evaluations, the limit is {EVALUATIONS_MAX}: use a shorter range"
            ));
        }
        Ok(self)
    }

    /// Returns the time up to which rules read a metric from storage, before the plan itself computes it. Returns
    /// `None` if no rule reads it.
    pub fn reads_stored_until(&self, name: &str) -> Option<TimestampMs> {
        let mut selectors = self.rules.iter().flat_map(|rule| &rule.selectors);
        let writers = self.rules.iter().filter(|planned| planned.rule().name() == name);
        let until_ms = writers.map(|planned| planned.start_ms - 1).min().unwrap_or(TimestampMs::MAX);
        selectors.any(|(matchers, _)| selects_metric(matchers, name)).then_some(until_ms)
    }

    /// Returns a warning if some rules need a query for each slot.
    pub fn warning(&self) -> Option<String> {
        let is_slow = |at: &usize| self.rules[*at].needs_instant_queries || self.stepwise.contains(at);
        let names: Vec<&str> = (0..self.rules.len()).filter(is_slow).map(|at| self.rules[at].rule().name()).collect();
        let reason = "they depend on themselves, on a rule that is evaluated after them, or on the query's range";
        (!names.is_empty()).then(|| format!("these rules are slow to evaluate, because {reason}: {}", names.join(", ")))
    }

    pub(super) fn next_stepwise_slot(&self, from_ms: TimestampMs) -> Option<TimestampMs> {
        self.stepwise.iter().map(|at| self.rules[*at].first_slot(from_ms)).min()
    }

    /// Moves the rules for which range queries are exact from `stepwise` to `levels`. A range query sees all samples up
    /// to each step, so it is not exact if some of them would have been written only later.
    fn assign_levels(&mut self) {
        loop {
            let is_ready = |at: &usize| {
                let rule = &self.rules[*at];
                rule.reads.keys().all(|read| {
                    self.stepwise.binary_search(read).is_err() && self.rules[*read].delay_ms(rule) <= rule.offset_ms()
                })
            };
            let (level, rest): (Vec<usize>, Vec<usize>) = self.stepwise.iter().copied().partition(is_ready);
            if level.is_empty() {
                return;
            }
            self.levels.push(level);
            self.stepwise = rest;
        }
    }

    /// Starts each recording rule early enough for its readers. The rules of a cycle start together, from their stored
    /// samples.
    fn assign_starts(&mut self) {
        let inputs: Vec<Vec<bool>> = (0..self.rules.len()).map(|at| self.transitive_inputs(at)).collect();
        let mut pending: Vec<usize> = (0..self.rules.len()).collect();
        while !pending.is_empty() {
            for reader in std::mem::take(&mut pending) {
                for (read, reach_ms) in self.rules[reader].reads.clone() {
                    let lead_ms = if inputs[read][reader] { 0 } else { reach_ms };
                    let start_ms = self.rules[reader].start_ms.saturating_sub(lead_ms).max(0);
                    let rule = &mut self.rules[read];
                    rule.read_for_ms = rule.read_for_ms.max(Some(reach_ms));
                    if start_ms < rule.start_ms && matches!(rule.rule(), Rule::Recording(_)) {
                        rule.start_ms = start_ms;
                        pending.push(read);
                    }
                }
            }

            pending.sort_unstable();
            pending.dedup();
        }
    }

    /// Returns for each rule whether the rule `at` depends on it.
    pub(super) fn transitive_inputs(&self, at: usize) -> Vec<bool> {
        let mut found = vec![false; self.rules.len()];
        let mut pending = vec![at];
        while let Some(reader) = pending.pop() {
            let reads = self.rules[reader].reads.keys().copied();
            pending.extend(reads.filter(|read| !std::mem::replace(&mut found[*read], true)));
        }
        found
    }
}

fn needed_rules(
    request: &Request,
    limits: Limits,
    is_wanted: impl Fn(&ConfiguredGroup, &Rule) -> bool,
    history: &dyn History,
) -> Result<Vec<PlannedRule>, String> {
    let mut all: Vec<_> = rules_of(&request.groups).collect();
    let mut pending: Vec<usize> = (0..all.len()).filter(|at| is_wanted(all[*at].0, all[*at].2)).collect();
    let recorded: BTreeSet<&str> = all.iter().filter_map(|(.., rule)| recorded_name(rule)).collect();
    let others = rules_of(&request.other_groups);
    all.extend(others.filter(|(.., rule)| recorded_name(rule).is_some_and(|name| recorded.contains(name))));

    let mut needed = BTreeMap::<usize, PlannedRule>::new();
    let mut dependencies = 0;
    while let Some(at) = pending.pop() {
        if needed.contains_key(&at) {
            continue;
        }

        let (group, position, rule) = all[at];
        let Inputs { selectors, needs_instant_queries, windows } =
            history.inputs(rule.source()).map_err(|error| format!("rule {}: {error}", rule.name()))?;
        let offset_ms = group.group.query_offset_ms.unwrap_or(0);
        let read = |other: usize| Some((other, reach_ms(&selectors, all[other].2)?.saturating_add(offset_ms)));
        let reads: BTreeMap<usize, i64> = (0..all.len()).filter_map(read).collect();

        dependencies += reads.len();
        if needed.len() == limits.rules || dependencies > limits.dependencies {
            return Err(format!(
                "there are more than {} rules or {} dependencies between them: split the file",
                limits.rules, limits.dependencies
            ));
        }

        pending.extend(reads.keys());
        let group = Arc::clone(group);
        let start_ms = request.range.start_ms - request.overlap_ms;
        needed.insert(
            at,
            PlannedRule {
                group,
                position,
                start_ms,
                end_ms: request.range.end_ms,
                claim: None,
                reads,
                read_for_ms: None,
                selectors,
                windows,
                needs_instant_queries,
            },
        );
    }

    let indexes: BTreeMap<usize, usize> = needed.keys().copied().zip(0..).collect();
    for rule in needed.values_mut() {
        rule.reads = rule.reads.iter().map(|(read, reach_ms)| (indexes[read], *reach_ms)).collect();
    }
    Ok(needed.into_values().collect())
}

/// Returns each rule with its group and its index in that group.
fn rules_of(groups: &[Arc<ConfiguredGroup>]) -> impl Iterator<Item = (&Arc<ConfiguredGroup>, usize, &Rule)> {
    groups.iter().flat_map(|group| group.group.rules.iter().enumerate().map(move |(at, rule)| (group, at, rule)))
}

fn recorded_name(rule: &Rule) -> Option<&str> {
    matches!(rule, Rule::Recording(_)).then(|| rule.name())
}

/// Returns how far back the selectors read the series of a rule, if they read them.
pub(super) fn reach_ms(selectors: &[(Vec<Matcher>, i64)], rule: &Rule) -> Option<i64> {
    selectors.iter().filter(|(matchers, _)| selects(matchers, rule)).map(|(_, reach_ms)| *reach_ms).max()
}

/// Returns whether a selector reads the series of a rule. One without a metric name does not count, because it would
/// make its rule depend on all rules, including itself.
pub(super) fn selects(matchers: &[Matcher], rule: &Rule) -> bool {
    matchers.iter().any(|matcher| matcher.name == METRIC_NAME)
        && may_write(rule, |name, value| matchers.iter().all(|it| it.name != name || it.matches(value)))
}

/// Returns whether a selector names a metric. As in `selects`, one without a metric name does not count.
pub fn selects_metric(matchers: &[Matcher], name: &str) -> bool {
    let mut of_name = matchers.iter().filter(|matcher| matcher.name == METRIC_NAME).peekable();
    of_name.peek().is_some() && of_name.all(|matcher| matcher.matches(name))
}
