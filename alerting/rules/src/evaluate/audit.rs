//! Finds the results of a rule that the [gaps](crate::gap) of its store may have influenced. Without a recent
//! gap, it reads nothing.

use std::collections::HashSet;

use pharos_model::{LabelSet, TimeRange, TimestampMs};
use tracing::warn;

use super::{EvaluationContext, EvaluationSlot};
use crate::doubt::{Doubt, Doubts, Effect};
use crate::gap::{CATCH_UP_MS, Cause, Gap, effect_of_old_samples, effect_of_thin_range, failed_targets, target_of};
use crate::group::AlertingRule;
use crate::input_warning::{InputWarning, InputWarningKind};
use crate::inputs::{self, Input};

impl EvaluationContext<'_> {
    /// Returns whether it has looked series up. A lookup may find a sample that an earlier query has not seen, so it
    /// vouches only for later queries.
    pub(super) async fn audit(&self, now: EvaluationSlot<'_>, rule: &AlertingRule, doubts: &mut Doubts) -> bool {
        let mut gaps = self.store.gaps();
        if let Some(gap) = gaps.iter().find(|gap| gap.holds_all_resolutions(now.slot)) {
            doubts.add_for_labels(&LabelSet::empty(), Doubt::new(Effect::HoldsResolution, gap.describe()));
        }

        gaps.retain(|gap| gap.cause != Cause::Interruption);
        if gaps.is_empty() {
            return false;
        }

        let checked = Box::pin(self.check_inputs(now, rule, &gaps, doubts)).await;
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

    /// This and the following checks return whether they have looked series up.
    async fn check_inputs(
        &self,
        now: EvaluationSlot<'_>,
        rule: &AlertingRule,
        gaps: &[Gap],
        doubts: &mut Doubts,
    ) -> Result<bool, String> {
        let inputs = self.inputs_of(now, &rule.source)?;
        let mut has_looked_up = false;
        for input in &inputs {
            for gap in gaps {
                has_looked_up |= self.check_input(input, gap, now.samples(), doubts).await?;
            }
            has_looked_up |= self.check_targets(input, gaps, now.samples(), doubts).await?;
        }
        Ok(has_looked_up)
    }

    /// Doubts the results whose range the gap has thinned, and those of the series without a current sample.
    async fn check_input(
        &self,
        input: &Input,
        gap: &Gap,
        at: TimestampMs,
        doubts: &mut Doubts,
    ) -> Result<bool, String> {
        if let Some(effect) = gap.effect_on_window(input, at) {
            let problem = format!("the rule reads a gap: {}", gap.describe());
            // The holds of several delays can follow each other without a pause.
            let doubt = Doubt { is_bounded: gap.is_delay(), ..Doubt::new(effect, problem) };
            doubts.add_for_labels(&LabelSet::empty(), doubt);
        }

        let Some(range) = gap.lookup(input, at) else { return Ok(false) };
        let doubt = Doubt::new(effect_of_old_samples(input), format!("has no current sample: {}", gap.describe()));
        self.check_series(input, gap, range, &doubt, doubts).await?;

        let Some(range) = gap.midway_lookup(input, at) else { return Ok(true) };
        let doubt = Doubt::new(effect_of_thin_range(input), format!("has too few samples: {}", gap.describe()));
        self.check_series(input, gap, range, &doubt, doubts).await?;
        Ok(true)
    }

    /// Adds `doubt` for each series that has no current sample at the end of `range`, with at most the effect of that series.
    async fn check_series(
        &self,
        input: &Input,
        gap: &Gap,
        range: TimeRange,
        doubt: &Doubt,
        doubts: &mut Doubts,
    ) -> Result<(), String> {
        let mut current = Vec::new();
        let mut old = Vec::new();
        for newest in self.store.newest(input.matchers.clone(), range).await? {
            match gap.effect_of_series(input, newest.ts, range.end_ms) {
                Some(effect) => old.push((newest.labels, effect.min(doubt.effect))),
                None => current.push(newest.labels),
            }
        }
        if old.is_empty() {
            return Ok(());
        }

        let result_of = |series: &LabelSet| series.filter(|name| input.preserved.contains(name));
        let with_current_series: HashSet<LabelSet> = current.iter().map(result_of).collect();
        for (series, effect) in old {
            let has_current_series = with_current_series.contains(&result_of(&series));
            if has_current_series && gap.is_chronic(range.end_ms) {
                continue;
            }

            // A sender can stay behind for as long as an overload lasts.
            let is_bounded = has_current_series || gap.is_delay();
            doubts.add(input, series, Doubt { effect, is_bounded, ..doubt.clone() });
        }
        Ok(())
    }

    /// Doubts the results of the targets whose scrapes Pharos has failed.
    async fn check_targets(
        &self,
        input: &Input,
        gaps: &[Gap],
        at: TimestampMs,
        doubts: &mut Doubts,
    ) -> Result<bool, String> {
        let targets = failed_targets(gaps, input, at);
        let Some(first) = targets.values().min_by_key(|gap| gap.from_ms) else { return Ok(false) };
        let doubt = Doubt::new(effect_of_old_samples(input), format!("was not scraped: {}", first.describe()));

        // A failed scrape ends the series of its target, so that only a lookup before it finds them.
        for end_ms in [first.from_ms - 1, at] {
            let range = TimeRange::new(first.from_ms - CATCH_UP_MS, end_ms);
            for newest in self.store.newest(input.matchers.clone(), range).await? {
                if targets.contains_key(&target_of(&newest.labels)) {
                    doubts.add(input, newest.labels, doubt.clone());
                }
            }
        }
        Ok(true)
    }
}
