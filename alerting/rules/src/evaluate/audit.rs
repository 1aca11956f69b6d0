//! Finds the results of a rule that the [gaps](crate::gap) of its store may have influenced. Without a recent
//! gap, it reads nothing.

use std::collections::HashSet;
use std::mem::discriminant;

use pharos_model::{LabelSet, TimeRange, TimestampMs};
use tracing::warn;

use super::{EvaluationContext, EvaluationSlot};
use crate::doubt::{Doubt, Doubts, Effect};
use crate::gap::times::{CATCH_UP_MS, HOLD_MAX_MS};
use crate::gap::{Cause, Gap, effect_of_old_samples, effect_of_thin_range, failed_targets, is_overtaken, target_of};
use crate::group::AlertingRule;
use crate::input_warning::{InputWarning, InputWarningKind};
use crate::inputs::{self, Input};
use crate::late_sources::LateSources;
use crate::state::RuleState;
use crate::store::{NewSample, Store};

/// The audit of one evaluation. Its bounds follow from the times of gaps and samples, so a new leader finds the same.
struct Audit<'a> {
    store: &'a dyn Store,
    gaps: &'a [Gap],
    at: TimestampMs,
    /// The newest timestamp that a tracked sender has got through.
    progress_ms: Option<TimestampMs>,
    /// Whether the rule's previous evaluation has failed, so that an outage which seems open may just have ended.
    has_just_resumed: bool,
    doubts: &'a mut Doubts,
    has_looked_up: bool,
}

impl EvaluationContext<'_> {
    /// Returns whether it has looked series up. A lookup may find a sample that an earlier query has not seen, so it
    /// vouches only for later queries.
    pub(super) async fn audit(
        &self,
        now: EvaluationSlot<'_>,
        rule: &AlertingRule,
        state: &RuleState,
        late: &[LateSources],
        doubts: &mut Doubts,
    ) -> bool {
        let mut gaps = self.store.gaps();
        if let Some(gap) = gaps.iter().find(|gap| gap.holds_all_resolutions(now.slot)) {
            doubts.add_for_labels(&LabelSet::empty(), Doubt::new(Effect::HoldsResolution, gap.describe()));
        }

        gaps.retain(|gap| gap.cause != Cause::Interruption);
        if gaps.is_empty() {
            return false;
        }

        let audit = Audit {
            store: self.store,
            gaps: &gaps,
            at: now.samples(),
            progress_ms: late.iter().filter_map(|sources| sources.progress_ms).max(),
            has_just_resumed: state.failing_since.is_some(),
            doubts: &mut *doubts,
            has_looked_up: false,
        };
        let checked = match self.inputs_of(now, &rule.source) {
            Ok(inputs) => Box::pin(audit.check(&inputs)).await,
            Err(error) => Err(error),
        };
        if let Err(error) = &checked
            && let Some(gap) = gaps.iter().find(|gap| gap.holds_unchecked(now.samples()))
        {
            warn!(
                group = now.group.name,
                name = rule.name,
                err = error.as_str(),
                "The input of a rule cannot be checked"
            );
            doubts.add_for_labels(&LabelSet::empty(), Doubt::new(Effect::HoldsAll, gap.describe()));
        }
        checked.unwrap_or(false)
    }

    /// Returns a warning if a recording rule may lack samples. It looks no series up, because the results are stored anyway.
    pub(super) fn gap_warning(&self, now: EvaluationSlot<'_>, expression: &str) -> Option<InputWarning> {
        let mut gaps = self.store.gaps();
        gaps.retain(|gap| gap.cause != Cause::Interruption);
        if gaps.is_empty() {
            return None;
        }

        let at = now.samples();
        let gap = match self.inputs_of(now, expression) {
            Ok(inputs) => gaps.iter().find(|gap| inputs.iter().any(|input| gap.may_affect(input, at))),
            Err(_) => gaps.iter().find(|gap| gap.holds_unchecked(at)),
        }?;
        let text = format!("the results may be wrong, because {}", gap.describe());
        Some(InputWarning { kind: InputWarningKind::Missing, text })
    }

    /// Fails if it cannot be told what the expression reads.
    fn inputs_of(&self, now: EvaluationSlot<'_>, expression: &str) -> Result<Vec<Input>, String> {
        if !now.group.source_tenants.is_empty() {
            return Err("it reads other tenants".to_owned());
        }
        match self.recordings {
            Some(recordings) => recordings.inputs_of(expression),
            None => inputs::of_expression(expression),
        }
    }
}

impl Audit<'_> {
    /// Returns whether it has looked series up.
    async fn check(mut self, inputs: &[Input]) -> Result<bool, String> {
        for input in inputs {
            for gap in self.gaps {
                self.check_input(input, gap).await?;
            }
            self.check_targets(input).await?;
        }
        for gap in self.gaps {
            self.check_ratios(inputs, gap).await?;
        }
        Ok(self.has_looked_up)
    }

    async fn newest(&mut self, input: &Input, range: TimeRange) -> Result<Vec<NewSample>, String> {
        self.has_looked_up = true;
        self.store.newest(input.matchers.clone(), range).await
    }

    fn is_hold_used_up(&self, input: &Input, gap: &Gap) -> bool {
        let is_alike = |other: &Gap| discriminant(&other.cause) == discriminant(&gap.cause);
        self.gaps.iter().any(|other| is_alike(other) && other.has_used_up_hold(input, self.at))
    }

    /// Doubts the results whose range the gap has thinned, and those of the series without a current sample.
    async fn check_input(&mut self, input: &Input, gap: &Gap) -> Result<(), String> {
        if let Some(effect) = gap.effect_on_window(input, self.at) {
            let effect = if self.is_hold_used_up(input, gap) { Effect::HoldsEnd } else { effect };
            let doubt = Doubt::new(effect, format!("the rule reads a gap: {}", gap.describe()));
            self.doubts.add_for_labels(&LabelSet::empty(), doubt);
        }

        if let Some(range) = gap.lookup(input, self.at) {
            let doubt = Doubt::new(effect_of_old_samples(input), format!("has no current sample: {}", gap.describe()));
            self.check_series(input, gap, range, doubt).await?;
        }
        if let Some(range) = gap.midway_lookup(input, self.at) {
            let doubt = Doubt::new(effect_of_thin_range(input), format!("has too few samples: {}", gap.describe()));
            self.check_series(input, gap, range, doubt).await?;
        }
        Ok(())
    }

    /// Adds `doubt` for each series that has no current sample at the end of `range`, with at most the effect of that series.
    async fn check_series(&mut self, input: &Input, gap: &Gap, range: TimeRange, doubt: Doubt) -> Result<(), String> {
        let result_of = |series: &LabelSet| series.filter(|name| input.preserved.contains(name));
        let mut with_current_series = HashSet::new();
        let mut old = Vec::new();
        for newest in self.newest(input, range).await? {
            match gap.effect_of_series(input, newest.ts, range.end_ms) {
                Some(effect) => old.push((newest, effect.min(doubt.effect))),
                None => with_current_series.extend([result_of(&newest.labels)]),
            }
        }

        let is_used_up = self.is_hold_used_up(input, gap);
        let is_long_open = gap.is_open && self.at > gap.from_ms + HOLD_MAX_MS && !self.has_just_resumed;
        for (NewSample { labels, ts, .. }, effect) in old {
            let has_current_series = with_current_series.contains(&result_of(&labels));
            if has_current_series && gap.is_chronic(range.end_ms) {
                continue;
            }

            let is_overdue = if gap.is_delay() {
                // An absence has a bound of its own, because the newest sample shows when it began.
                let is_newly_absent = input.is_tested_for_absence && range.end_ms - ts <= HOLD_MAX_MS;
                is_used_up && !is_newly_absent || self.progress_ms.is_some_and(|ms| is_overtaken(input, ts, ms))
            } else {
                has_current_series && is_long_open
            };
            let effect = if is_overdue { Effect::HoldsEnd } else { effect };
            self.doubts.add(input, labels, Doubt { effect, ..doubt.clone() });
        }
        Ok(())
    }

    /// Doubts the ratios in which a thin range does not cancel out. A sender fills its hole, for example, and scrapes cannot.
    async fn check_ratios(&mut self, inputs: &[Input], gap: &Gap) -> Result<(), String> {
        let at = self.at;
        let sides: Vec<&Input> = inputs.iter().filter(|input| input.is_ratio && !input.is_recorded).collect();
        let is_thin = |input: &Input| gap.is_lasting() && gap.effect_on_window(input, at).is_some();
        if !sides.iter().any(|input| input.fires_when_low && is_thin(input) && !self.is_hold_used_up(input, gap)) {
            return Ok(());
        }

        let doubt = Doubt::new(Effect::HoldsAll, format!("has fewer samples than others: {}", gap.describe()));
        let mut with_whole_series = Doubts::default();
        let mut with_hole = Vec::new();
        for input in sides {
            let filled = self.newest(input, gap.hole()).await?;
            let filled: HashSet<LabelSet> = filled.into_iter().map(|newest| newest.labels).collect();
            let end_ms = input.window(at).end_ms;
            for NewSample { labels, .. } in self.newest(input, TimeRange::new(end_ms - CATCH_UP_MS, end_ms)).await? {
                if !is_thin(input) || filled.contains(&labels) {
                    with_whole_series.add(input, labels, doubt.clone());
                } else if input.fires_when_low {
                    with_hole.push((input, labels));
                }
            }
        }

        for (input, series) in with_hole.into_iter().filter(|(_, series)| with_whole_series.about(series).is_some()) {
            self.doubts.add(input, series, doubt.clone());
        }
        Ok(())
    }

    /// Doubts the results of the targets whose scrapes Pharos has failed.
    async fn check_targets(&mut self, input: &Input) -> Result<(), String> {
        let targets = failed_targets(self.gaps, input, self.at);
        let Some(first) = targets.values().copied().min_by_key(|gap| gap.from_ms) else { return Ok(()) };
        let doubt = Doubt::new(effect_of_old_samples(input), format!("was not scraped: {}", first.describe()));

        // A failed scrape ends the series of its target, so that only a lookup before it finds them.
        for end_ms in [first.from_ms - 1, self.at] {
            for newest in self.newest(input, TimeRange::new(first.from_ms - CATCH_UP_MS, end_ms)).await? {
                if targets.contains_key(&target_of(&newest.labels)) {
                    self.doubts.add(input, newest.labels, doubt.clone());
                }
            }
        }
        Ok(())
    }
}
