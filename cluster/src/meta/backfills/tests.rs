use std::sync::Arc;

use pharos_model::TimeRange;

use super::{Backfill, BackfillChange, BackfillProgress, Backfills, ENDED_PER_TENANT_MAX, RUNNING_PER_TENANT_MAX};
use crate::meta::state::State;

/// Commands, and on the last line the checkpoint that they lead to.
const FIXTURE: &str = include_str!("protocol-7.jsonl");

fn checkpoint() -> State {
    State::from_json(FIXTURE.lines().last().unwrap().as_bytes()).unwrap()
}

fn create(jobs: &mut Backfills, tenant: &str, id: usize) -> Result<(), String> {
    let template = Backfill::clone(checkpoint().backfills.get("a", "1").unwrap());
    jobs.change(BackfillChange::Create(Arc::new(Backfill { tenant: tenant.into(), id: id.to_string(), ..template })))
}

#[test]
fn the_commands_of_protocol_7_lead_to_its_checkpoint_even_if_they_are_repeated() {
    let (commands, _) = FIXTURE.trim_end().rsplit_once('\n').unwrap();
    let mut state = State::default();
    for command in commands.lines().chain(commands.lines()) {
        state.apply_command(serde_json::from_str(command).unwrap());
    }
    assert_eq!(State::from_json(&state.to_json()).unwrap().backfills, checkpoint().backfills);
}

#[test]
fn the_progress_of_protocol_10_keeps_its_skipped_periods() {
    let kept = include_str!("progress-protocol-10.json").trim_end();
    let progress: BackfillProgress = serde_json::from_str(kept).unwrap();
    assert_eq!((progress.skipped_evaluations, progress.skipped[0].end_ms), (3, 3000));
    assert_eq!(serde_json::to_string(&progress).unwrap(), kept);
    assert!(!serde_json::to_string(&BackfillProgress::default()).unwrap().contains("skipped"));
}

#[test]
fn protocol_10_keeps_outages_the_mode_of_a_job_and_the_age_of_each_rule_that_has_not_been_away() {
    let mut state = State::default();
    for command in include_str!("protocol-10.jsonl").lines() {
        state.apply_command(serde_json::from_str(command).unwrap());
    }

    let state = State::from_json(&state.to_json()).unwrap();
    assert_eq!(["01", "02", "03"].map(|rule| state.rule_ages.since_ms("a", rule)), [Some(1000), Some(3000), None]);
    assert_eq!(state.outages.periods()[..], [TimeRange::new(1000, 2000), TimeRange::new(4000, 7000)]);
    let job = state.backfills.get("a", "1").unwrap();
    assert!(job.ignores_outages);
    assert!(job.is_repair() && job.ignores_expiry && job.ignores_deletions && job.progress.changes[0].removed == 3);
    assert!(!serde_json::to_string(&checkpoint().backfills).unwrap().contains("mode"));
}

#[test]
fn protocol_11_keeps_the_names_of_rules_and_what_a_job_removes_or_leaves_wrong() {
    let mut state = State::default();
    for command in include_str!("protocol-11.jsonl").lines() {
        state.apply_command(serde_json::from_str(command).unwrap());
    }

    let state = State::from_json(&state.to_json()).unwrap();
    assert_eq!(state.rule_ages.since_ms("a", &crate::meta::RuleAges::fingerprint("job:sum", 255)), Some(1000));
    let names = ["job:sum", "job:sum 2", "job", "job:sum ", "job:sums", ""];
    assert_eq!(names.map(|name| state.rule_ages.has_rule("a", name)), [true, true, false, false, false, false]);
    assert!(!state.rule_ages.has_rule("b", "job:sum"));
    let Backfill { kept_series, progress, .. } = &**state.backfills.get("a", "1").unwrap();
    assert_eq!(*kept_series, ["s"]);
    assert_eq!((progress.removed_series[r#"{__name__="r"}"#], &*progress.unrepaired["r"]), (3, "too large"));
}

#[test]
fn a_report_cannot_move_a_job_backwards_revive_it_or_reach_another_tenant() {
    let mut jobs = Backfills::clone(&checkpoint().backfills);
    for (tenant, id, next_ms) in [("a", "1", 4999), ("a", "2", 7000), ("b", "1", 7000)] {
        let progress = BackfillProgress { next_ms, ..BackfillProgress::default() };
        jobs.change(BackfillChange::Report { tenant: tenant.into(), id: id.into(), progress }).unwrap();
    }
    assert_eq!(jobs, *checkpoint().backfills);
}

#[test]
fn the_jobs_of_a_tenant_are_bounded_and_run_in_order() {
    let mut jobs = Backfills::default();
    for id in 100..150 {
        create(&mut jobs, "a", id).unwrap();
        jobs.change(BackfillChange::Cancel { tenant: "a".into(), id: id.to_string() }).unwrap();
    }
    (0..RUNNING_PER_TENANT_MAX).for_each(|id| create(&mut jobs, "a", id).unwrap());
    assert!(create(&mut jobs, "a", 9).unwrap_err().contains("limit"));
    assert_eq!(jobs.iter().count(), ENDED_PER_TENANT_MAX + RUNNING_PER_TENANT_MAX);
    create(&mut jobs, "b", 9).unwrap();
    let current: Vec<&str> = jobs.iter().filter(|job| jobs.is_current(job)).map(|job| job.id.as_str()).collect();
    assert_eq!(current, ["0", "9"]);
    jobs.drop_tenant("a");
    assert_eq!(jobs.iter().count(), 1);
}
