//! The warnings that tell a quiet rule from one that could not have fired.

use pharos_model::time::rfc3339;
use pharos_rules::replay::{IncompletePeriod, MissingData, Plan, PlannedRule, RuleCounts};

/// Maximum number of warnings of each kind.
const LISTED_MAX: usize = 20;

pub(super) fn about_gaps(plan: &Plan, periods: &[IncompletePeriod]) -> Vec<String> {
    let warning = |IncompletePeriod { rule, kind, slots, .. }: &IncompletePeriod| {
        let start = rfc3339(slots.start_ms);
        let end = rfc3339(slots.end_ms);
        format!(
            "rule {}: the results from {start} to {end} may be wrong, because {kind}",
            plan.rules[*rule].rule().name()
        )
    };
    listed(periods.iter().map(warning), "periods have incomplete input")
}

pub(super) fn about_data(plan: &Plan, missing: &MissingData) -> Vec<String> {
    let periods = missing.periods.iter().map(|period| {
        let start = rfc3339(period.start_ms);
        let end = rfc3339(period.end_ms);
        format!("the rules found no samples from {start} to {end}, and the gap may be longer")
    });
    let selectors = missing.selectors.iter().map(|(selector, rule)| {
        format!("rule {}: the selector {selector} matched no series", plan.rules[*rule].rule().name())
    });
    [listed(periods, "periods have no samples"), listed(selectors, "selectors matched no series")].concat()
}

pub(super) fn about_templates<'a>(plan: &Plan, counts: impl Iterator<Item = &'a RuleCounts>) -> Vec<String> {
    let failures = plan.rules.iter().zip(counts).filter_map(|(planned, counts)| {
        Some(format!("rule {}: {}", planned.rule().name(), counts.template_error.as_ref()?))
    });
    listed(failures, "rules have a template that failed")
}

pub(super) fn about_other_files<'a>(rules: impl Iterator<Item = &'a PlannedRule>) -> Vec<String> {
    let warning = |planned: &PlannedRule| {
        format!("{} also records {}, so that rule was replayed too", planned.group.file, planned.rule().name())
    };
    listed(rules.map(warning), "rules of other files were replayed")
}

/// Returns the first warnings, and one that counts the rest.
fn listed(mut warnings: impl Iterator<Item = String>, rest: &str) -> Vec<String> {
    let mut listed: Vec<String> = warnings.by_ref().take(LISTED_MAX).collect();
    let count = warnings.count();
    listed.extend((count > 0).then(|| format!("{count} more {rest}")));
    listed
}
