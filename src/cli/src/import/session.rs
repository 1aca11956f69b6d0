//! One run of an import. It checks the cluster, imports each block, and then checks that all of them are still stored.

use std::process::ExitCode;

use anyhow::{Context as _, bail};
use chrono::Utc;
use pharos_maintenance::import::DOWNSAMPLED_UNSUPPORTED;
use pharos_model::Feature;
use pharos_model::causes::with_causes;
use pharos_storage::manifest::ProgressKind;
use serde_json::json;

use super::coverage::{Coverage, Covered};
use super::destination::Destination;
use super::duplicates;
use super::outages;
use super::outcome::Outcome;
use super::plan::{Assignment, GAP_MIN_MS, Plan, PlannedBlock};
use super::progress::Progress;
use super::recorded::{Recorded, Records};
use super::retained::Retained;
use super::source::BlockSource;
use super::survey::Survey;
use super::targets;
use super::transfer::{Sent, Transfer, TransferError};
use crate::client::ClientError;
use crate::eprint_line;
use crate::output::Output;
use crate::spans::Spans;

#[derive(Debug)]
pub(super) struct Session<'a> {
    plan: &'a Plan,
    source: BlockSource,
    destination: Destination,
    progress: Progress,
    assignment: Assignment,
    coverage: Coverage<'a>,
}

impl<'a> Session<'a> {
    pub(super) fn new(plan: &'a Plan, source: BlockSource, destination: Destination) -> Self {
        let progress = Progress::new(plan.blocks.iter().map(|planned| expected_bytes(plan, planned)).sum());
        Self { plan, source, destination, progress, assignment: Assignment::default(), coverage: Coverage::new(plan) }
    }

    /// `failed` is the number of blocks that could not even be listed.
    pub(super) async fn run(mut self, mut failed: usize, output: Output) -> anyhow::Result<ExitCode> {
        self.warn_of_retention().await?;
        self.adopt_earlier_imports().await?;
        let blocks = &self.plan.blocks;
        let mut outcomes = Vec::new();
        for planned in blocks {
            let ulid = &planned.block.meta.ulid;
            self.progress.begin_block();
            let outcome =
                if planned.is_raw() { self.import_raw(planned).await } else { self.import_windows(planned).await };
            self.progress.end_block(expected_bytes(self.plan, planned));
            let advice = || format!("block {ulid} is not complete; run the same command again to resume the import");
            let outcome = outcome.or_else(Outcome::from_error).with_context(advice)?;
            output.note(format_args!("{}/{} {ulid}: {}", outcomes.len() + 1, blocks.len(), outcome.message))?;
            outcomes.push(outcome);
        }
        let mut results = Vec::new();
        for (planned, mut outcome) in blocks.iter().zip(outcomes) {
            let ulid = &planned.block.meta.ulid;
            if outcome.is_complete
                && let Some(loss) = self.loss(planned, &outcome.records).await.context("check the imported blocks")?
            {
                output.note(format_args!("{ulid}: {loss}"))?;
                outcome = Outcome::incomplete(loss);
            }
            failed += usize::from(!outcome.is_complete);
            results.push(json!({"ulid": ulid, "success": outcome.is_complete, "message": outcome.message}));
        }
        let result = json!({"blocks": results, "samples": self.progress.samples(), "failed": failed});
        output.result(&result, self.progress.summary())?;
        if failed > 0 {
            eprint_line(format_args!("{failed} of the blocks were not imported, or only in part"));
        }
        Ok(ExitCode::from(u8::from(failed > 0)))
    }

    /// Two scrapers take their samples at different times, so reads cannot merge them.
    pub(super) async fn warn_of_own_scrapes(&self) {
        let Some(newest) = self.plan.raw_blocks().max_by_key(|planned| planned.selected.end_ms) else { return };
        // The credentials of an import need not allow these requests.
        if self.destination.was_scraping(&newest.block.meta.ulid).await.unwrap_or(false) {
            eprint_line(
                "warning: Pharos has samples of the time at which the blocks end. If it scraped the same targets, that time will have the samples of both: pass --until=TIME with the time at which it began",
            );
        }
    }

    async fn warn_of_retention(&self) -> Result<(), ClientError> {
        let Some(first) = self.plan.blocks.first() else { return Ok(()) };
        let state = self.destination.state(&first.block.meta.ulid, 0).await?;
        let retained = Retained { plan: self.plan, state: &state };
        if let Some(reason) = self.plan.blocks.iter().find_map(|planned| retained.shortfall(planned)) {
            let flags = self.plan.needed_flags(Utc::now().timestamp_millis()).join(" ");
            eprint_line(format_args!("warning: {reason}. All blocks need {flags} or more"));
        }
        Ok(())
    }

    /// Leaves each replica the times that it was given before. Fails if this import would store samples a second time.
    async fn adopt_earlier_imports(&mut self) -> anyhow::Result<()> {
        if self.plan.blocks.iter().all(|planned| planned.labels.is_empty() && planned.replica.is_empty()) {
            return Ok(());
        }
        let mut unrecorded = Vec::new();
        for planned in &self.plan.blocks {
            let ulid = &planned.block.meta.ulid;
            let state = self.destination.state(ulid, 0).await?;
            let recorded = Recorded::new(planned, &state);
            if let Some(other) = recorded.other_labels() {
                bail!(
                    "block {ulid} was imported with the external labels {other}, so its samples would count twice with {}. \
                     Nothing was sent. Use the same --replica-label as before, or first remove the earlier import with `pharos series delete`",
                    planned.labels
                );
            }
            let begun = recorded.begun(&planned.labels);
            if planned.is_raw() {
                self.assignment.assign(planned, &begun);
            }
            if !self.plan.finest_times(planned).without(&begun).is_empty() {
                unrecorded.push(planned);
            }
        }
        self.refuse_duplicates(&unrecorded).await
    }

    /// Fails if the cluster has the series of one of these blocks with other external labels.
    async fn refuse_duplicates(&self, blocks: &[&PlannedBlock]) -> anyhow::Result<()> {
        for planned in blocks.iter().filter(|planned| !planned.labels.is_empty() || !planned.replica.is_empty()) {
            match Box::pin(duplicates::other_labels(&self.source, &self.destination, planned)).await {
                Ok(Some(other)) => bail!(
                    "the cluster has series of block {} with the external labels {other}, so its samples would count twice with {}. \
                     Nothing was sent. Use the same --replica-label as before, or first remove the earlier import with `pharos series delete`. \
                     If Pharos has scraped or received these series, pass the time at which it began as --until",
                    planned.block.meta.ulid,
                    planned.labels
                ),
                // The credentials of an import need not allow queries.
                Err(TransferError::Server(error)) => {
                    eprint_line(format_args!(
                        "warning: cannot check for an earlier import with other replica labels, whose samples would count twice: {}",
                        with_causes(&error)
                    ));
                    break;
                }
                // The import of the block reports why it cannot be read.
                Ok(None) | Err(TransferError::Block(_) | TransferError::Download(_)) => {}
            }
        }
        Ok(())
    }

    async fn import_raw(&mut self, planned: &'a PlannedBlock) -> Result<Outcome, TransferError> {
        let substitutes = self.raw_substitutes(planned).await?;
        let open = self.assignment.open_to(planned, &substitutes);
        let skipped = Spans::from(planned.selected).without(&open);
        let lacking = Box::pin(targets::lacking(&self.source, planned, &skipped, &substitutes)).await?;
        let Self { plan, source, destination, progress, assignment, coverage, .. } = self;
        let bytes = if open.is_empty() { 0 } else { planned.block.bytes };
        let state = destination.state(&planned.block.meta.ulid, bytes).await?;
        let retained = Retained { plan, state: &state };
        let mut wanted = open.within(&retained.any_raw());
        let recorded = Recorded::new(planned, &state);
        let mut transfer = Transfer { planned, source, destination, progress, download: None, sent: Sent::default() };
        let replaceable = wanted.within(&plan.fallback(planned)).without(&recorded.begun(&planned.labels));
        let mut outages = Spans::default();
        if !replaceable.is_empty() || plan.has_downsampled_fallback(planned, &wanted) {
            outages = outages::read(&planned.block, &transfer.files().await?)?;
            wanted = wanted.without(&outages.within(&replaceable).at_least(GAP_MIN_MS));
        }
        // A transfer that fails may have stored some series, so no other replica may take over from here on.
        assignment.assign(planned, &wanted);
        let kind = if state.supports(Feature::ImportProgress) { ProgressKind::Raw } else { ProgressKind::Provisional };
        transfer.send(&state, kind, &wanted).await?;
        let supplied = retained.supplied_by(planned);
        coverage.add(Covered { block: planned, complete: wanted.within(&supplied).without(&outages), supplied });
        if open.is_empty() {
            return Ok(
                Outcome::complete("not needed: another replica covers its time", Records::new()).with_fault(lacking)
            );
        }
        Ok(conclude(transfer, retained, &wanted).with_fault(lacking))
    }

    async fn import_windows(&mut self, planned: &'a PlannedBlock) -> Result<Outcome, TransferError> {
        let state = self.destination.state(&planned.block.meta.ulid, expected_bytes(self.plan, planned)).await?;
        let finest = self.plan.finest_times(planned);
        if !state.supports(Feature::DownsampledImports) && !self.coverage.needed(planned, &finest).is_empty() {
            return Ok(Outcome::incomplete(format!("not imported: {DOWNSAMPLED_UNSUPPORTED}")));
        }
        let retained = Retained { plan: self.plan, state: &state };
        let supplied = retained.supplied_by(planned);
        let wanted = self.coverage.needed(planned, &supplied);
        let skipped = finest.without(&self.coverage.needed(planned, &finest));
        let substitutes = self.coverage.substitutes(planned, &skipped);
        let lacking = Box::pin(targets::lacking(&self.source, planned, &skipped, &substitutes)).await?;
        let Self { source, destination, progress, coverage, .. } = self;
        let mut transfer = Transfer { planned, source, destination, progress, download: None, sent: Sent::default() };
        if wanted.is_empty() {
            coverage.add(Covered { block: planned, supplied, complete: Spans::default() });
            return Ok(conclude(transfer, retained, &wanted).with_fault(lacking));
        }
        // A repeated import reads the block too, so that it fills the same outages and reports the same omissions.
        let survey = Survey::read(planned, &transfer.files().await?, &wanted)?;
        let mut hourly = wanted.clone();
        if planned.resolution_ms() == ProgressKind::FiveMinutes.resolution_ms() {
            let kept = wanted.within(&retained.at(planned.resolution_ms()));
            let finer = kept.widened(ProgressKind::Hourly.resolution_ms()).within(&wanted);
            transfer.send(&state, ProgressKind::FiveMinutes, &finer).await?;
            hourly = hourly.without(&finer);
        }
        transfer.send(&state, ProgressKind::Hourly, &hourly).await?;
        coverage.add(Covered { block: planned, supplied, complete: survey.without_outages(&wanted) });
        let outcome = conclude(transfer, retained, &wanted).with_remark(Some(survey.guessed_types()));
        Ok(outcome.with_fault(survey.omission()).with_fault(lacking))
    }

    /// Returns the raw blocks of other replicas to which some times of a block belong.
    async fn raw_substitutes(&self, planned: &PlannedBlock) -> Result<Vec<&'a PlannedBlock>, TransferError> {
        let plan: &'a Plan = self.plan;
        let selected = Spans::from(planned.selected);
        let others = plan.raw_blocks().filter(|other| other.overlaps(planned) && other.replica != planned.replica);
        let owners = others.filter(|other| !self.assignment.times_of(other).within(&selected).is_empty());
        let (mut replicas, rest): (Vec<_>, Vec<_>) = owners.partition(|other| other.is_replica_of(planned));
        // A replica label may have been added or renamed, and the samples of a target must not count twice.
        replicas.extend(Box::pin(targets::with_common_target(&self.source, planned, rest)).await?);
        Ok(replicas)
    }

    /// Returns why an imported block is no longer complete. Under a size limit, later blocks displace earlier ones.
    async fn loss(&self, planned: &PlannedBlock, records: &Records) -> Result<Option<String>, ClientError> {
        let state = self.destination.state(&planned.block.meta.ulid, 0).await?;
        if state.progress.is_some()
            && !records.is_subset(&Recorded::new(planned, &state).records(&planned.span().into()))
        {
            let advice = format!("check the retention, which is {}, and import again", state.retention);
            return Ok(Some(format!("samples of its time were deleted during the import: {advice}")));
        }
        Ok(Retained { plan: self.plan, state: &state }.shortfall(planned))
    }
}

/// Returns the outcome for a block whose `wanted` times are now stored.
fn conclude(transfer: Transfer<'_>, retained: Retained<'_>, wanted: &Spans) -> Outcome {
    let Transfer { planned, sent, .. } = transfer;
    let records = &*sent.records.lock() | &Recorded::new(planned, retained.state).records(wanted);
    let message = if wanted.is_empty() { "not needed: other blocks have its time".to_owned() } else { sent.describe() };
    match retained.shortfall(planned) {
        Some(reason) if wanted.is_empty() => Outcome::incomplete(format!("not imported: {reason}")),
        Some(reason) => Outcome::incomplete(format!("{} samples; {reason}", sent.samples.into_inner())),
        None => Outcome::complete(&message, records).with_remark(retained.coarsening(planned)),
    }
}

/// Returns the size of a block, or 0 if finer blocks have all of its time.
fn expected_bytes(plan: &Plan, planned: &PlannedBlock) -> u64 {
    if plan.finest_times(planned).is_empty() { 0 } else { planned.block.bytes }
}
