//! Describes what recent repairs have left wrong, for the status of the cluster.

use std::collections::BTreeMap;

use pharos_cluster::meta::{Backfill, BackfillMode, BackfillState};
use pharos_model::TimestampMs;
use pharos_model::time::rfc3339;

/// An operator may decide to leave the values as they are, so the problem must end by itself.
const SHOWN_FOR_MS: i64 = 24 * 3_600_000;

/// Returns one sentence for each tenant, about its newest such repair. `jobs` has the oldest first.
pub(crate) fn of_repairs(jobs: &[&Backfill], now_ms: TimestampMs) -> Vec<String> {
    let mut by_tenant = BTreeMap::new();
    for (at, job) in
        jobs.iter().enumerate().filter(|(_, job)| job.is_repair() && now_ms - job.created_ms < SHOWN_FOR_MS)
    {
        let Some(cause) = lasting_cause(job, &jobs[at + 1..]) else { continue };
        // A rule with a long range has missed the samples until the repair began.
        let Backfill { tenant, id, start_ms, created_ms, .. } = job;
        let period = format!("from {} to {}", rfc3339(*start_ms), rfc3339(*created_ms));
        let text =
            format!("Recorded series of tenant {tenant} may be wrong {period}, because the repair {id} {cause}.");
        by_tenant.insert(tenant, text);
    }
    by_tenant.into_values().collect()
}

/// Returns what has gone wrong in a repair, unless one of the `later` jobs has replaced those samples since.
fn lasting_cause(repair: &Backfill, later: &[&Backfill]) -> Option<String> {
    let covers = |job: &&&Backfill| {
        let is_replaced = job.mode == BackfillMode::Replace && job.progress.state == BackfillState::Done;
        is_replaced && job.tenant == repair.tenant && job.start_ms <= repair.start_ms && job.end_ms >= repair.created_ms
    };
    let replacements: Vec<&&Backfill> = later.iter().filter(covers).collect();
    if repair.progress.state == BackfillState::Failed {
        return replacements.is_empty().then(|| format!("has failed: {}", repair.progress.error));
    }

    let is_replaced = |rule: &str| replacements.iter().flat_map(|job| &job.progress.changes).any(|it| it.rule == rule);
    let mut left = repair.progress.unrepaired.iter().filter(|(rule, _)| !is_replaced(rule));
    let (rule, reason) = left.next()?;
    let others = if left.next().is_some() { " and other rules" } else { "" };
    Some(format!("has left out {rule}{others}: {reason}"))
}

#[cfg(test)]
mod tests {
    use pharos_cluster::meta::RuleChanges;
    use serde_json::json;

    use super::*;

    fn job(mode: &str, state: &str, start_ms: i64) -> Backfill {
        let progress = json!({"state": state, "next_ms": 0, "samples": 0, "failed_evaluations": 0, "rule_error": "", "error": "e"});
        let job = json!({
            "tenant": "a", "id": "1", "file": "", "created_ms": 9000, "start_ms": start_ms, "end_ms": 9000, "rules": "",
            "schedules": {}, "mode": mode, "progress": progress,
        });
        serde_json::from_value(job).unwrap()
    }

    #[test]
    fn a_failed_repair_is_a_problem_for_a_day_or_until_its_range_is_replaced() {
        let failed = job("repair", "failed", 1000);
        let expected = "Recorded series of tenant a may be wrong from 1970-01-01T00:00:01Z to 1970-01-01T00:00:09Z, \
                        because the repair 1 has failed: e.";
        assert_eq!(of_repairs(&[&failed, &job("repair", "done", 5000)], 9000), [expected]);
        assert!(of_repairs(&[&failed], 9000 + SHOWN_FOR_MS).is_empty());
        assert!(of_repairs(&[&job("fill", "failed", 1000)], 9000).is_empty());

        let left = |mode, state, start_ms| of_repairs(&[&failed, &job(mode, state, start_ms)], 9000).len();
        assert_eq!([left("replace", "done", 1000), left("replace", "done", 1001)], [0, 1]);
        assert_eq!([left("preview", "done", 1000), left("replace", "failed", 1000)], [1, 1]);
    }

    #[test]
    fn a_rule_that_was_left_out_is_named_until_its_series_are_replaced() {
        let mut repair = job("repair", "done", 1000);
        repair.progress.unrepaired = [("r", "x"), ("s", "y")].map(|(rule, why)| (rule.into(), why.into())).into();
        let after_replacing = |rules: &[&str]| {
            let mut replacement = job("replace", "done", 0);
            let changes = rules.iter().map(|rule| RuleChanges { rule: (*rule).to_owned(), ..RuleChanges::default() });
            replacement.progress.changes = changes.collect();
            of_repairs(&[&repair, &replacement], 9000).concat()
        };

        assert!(after_replacing(&[]).ends_with("has left out r and other rules: x."));
        assert!(after_replacing(&["r"]).ends_with("has left out s: y."));
        assert_eq!(after_replacing(&["r", "s"]), "");
    }
}
