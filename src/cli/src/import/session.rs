//! One run of an import. It checks the cluster, imports each block, and then checks that all of them are still stored.

use std::process::ExitCode;

use anyhow::{Context as _, bail};
use chrono::Utc;
use pharos_maintenance::import::ImportState;
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, TimestampMs};
use serde_json::json;

use super::destination::Destination;
use super::outages;
use super::plan::{Assignment, GAP_MIN_MS, Plan, PlannedBlock};
use super::progress::Progress;
use super::recorded::{Recorded, Records};
use super::source::{BlockSource, DownloadError};
use super::targets::Targets;
use super::transfer::{Sent, Transfer, TransferError};
use crate::client::ClientError;
use crate::eprint_line;
use crate::output::Output;
use crate::spans::Spans;
use crate::table::time;

#[derive(Debug)]
pub(super) struct Session<'a> {
    plan: &'a Plan,
    source: BlockSource,
    destination: Destination,
    progress: Progress,
    assignment: Assignment,
    targets: Targets,
}

/// The result of importing a block.
#[derive(Debug)]
struct Outcome {
    is_complete: bool,
    message: String,
    /// The progress that shows the block to be stored.
    records: Records,
}

impl Outcome {
    fn complete(message: &str, records: Records) -> Self {
        Self { is_complete: true, message: message.to_owned(), records }
    }

    fn incomplete(message: String) -> Self {
        Self { is_complete: false, message, records: Records::new() }
    }

    /// Returns the error itself if the other blocks would fail too.
    fn from_error(error: TransferError) -> Result<Self, TransferError> {
        Ok(Self::incomplete(match error {
            TransferError::Block(error) => format!("not imported: it is damaged: {}", with_causes(&error)),
            TransferError::Download(DownloadError::Object(error)) => {
                format!("not imported: it cannot be downloaded: {}", with_causes(&error))
            }
            TransferError::Server(ClientError::Refused { status, text, .. }) if status.is_client_error() => {
                format!("not imported, or not as a whole: {text}")
            }
            other => return Err(other),
        }))
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(plan: &'a Plan, source: BlockSource, destination: Destination) -> Self {
        let progress = Progress::new(plan.raw_blocks().map(|planned| planned.block.bytes).sum());
        Self { plan, source, destination, progress, assignment: Assignment::default(), targets: Targets::default() }
    }

    /// `failed` is the number of blocks that could not even be listed.
    pub(super) async fn run(mut self, mut failed: usize, output: Output) -> anyhow::Result<ExitCode> {
        self.warn_of_retention().await?;
        self.adopt_earlier_imports().await?;
        let blocks = &self.plan.blocks;
        let mut outcomes = Vec::new();
        for planned in blocks {
            let ulid = &planned.block.meta.ulid;
            let outcome =
                if planned.is_raw() { self.import(planned).await } else { Ok(self.skip_downsampled(planned)) };
            self.progress.end_block(if planned.is_raw() { planned.block.bytes } else { 0 });
            let advice = || format!("block {ulid} is not complete; run the same command again to resume the import");
            let outcome = outcome.or_else(Outcome::from_error).with_context(advice)?;
            output.note(format_args!("{}/{} {ulid}: {}", outcomes.len() + 1, blocks.len(), outcome.message))?;
            outcomes.push(outcome);
        }
        let mut results = Vec::new();
        for (planned, mut outcome) in blocks.iter().zip(outcomes) {
            let ulid = &planned.block.meta.ulid;
            if let Some(loss) = self.loss(planned, &outcome.records).await.context("check the imported blocks")? {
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
        let Some(oldest) = self.plan.raw_blocks().min_by_key(|planned| planned.selected) else { return Ok(()) };
        let state = self.destination.state(&oldest.block.meta.ulid, 0).await?;
        let needed = self.plan.needed_retention(Utc::now().timestamp_millis());
        if let Some((reason, needed)) = beyond_retention(oldest, &state).zip(needed) {
            eprint_line(format_args!(
                "warning: {reason}. All blocks need --storage.tsdb.retention.time={needed} or more"
            ));
        }
        Ok(())
    }

    /// Leaves each replica the times that it was given before. Fails if this import would store samples a second time.
    async fn adopt_earlier_imports(&mut self) -> anyhow::Result<()> {
        if self.plan.raw_blocks().all(|planned| planned.labels.is_empty() && planned.replica.is_empty()) {
            return Ok(());
        }
        for planned in self.plan.raw_blocks() {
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
            self.assignment.assign(planned, &recorded.begun(&planned.labels));
        }
        Ok(())
    }

    fn skip_downsampled(&self, planned: &PlannedBlock) -> Outcome {
        let lacking = self.plan.periods(&planned.labels).downsampled.within(&planned.selected.into());
        if lacking.is_empty() {
            return Outcome::complete("not needed: it is downsampled, and raw blocks cover its time", Records::new());
        }
        Outcome::incomplete(format!(
            "not imported: it is downsampled, and no raw block has the time {lacking}: leave that time out with --since"
        ))
    }

    async fn import(&mut self, planned: &PlannedBlock) -> Result<Outcome, TransferError> {
        let open = self.assignment.open_to(planned);
        let mut unique = None;
        if self.plan.raw_blocks().any(|other| other.labels == planned.labels && other.replica != planned.replica) {
            let _index = self.source.fetch_index(&planned.block).await?;
            unique = self.targets.add(planned, &Spans::from(planned.selected).without(&open))?;
        }
        let outcome = self.import_times(planned, &open).await?;
        Ok(unique.map_or(outcome, |target| {
            Outcome::incomplete(format!(
                "not imported as a whole: its time is taken from another replica, which lacks {target}. --replica-label must not name a label that separates shards or clusters"
            ))
        }))
    }

    async fn import_times(&mut self, planned: &PlannedBlock, open: &Spans) -> Result<Outcome, TransferError> {
        if open.is_empty() {
            return Ok(Outcome::complete("not needed: another replica covers its time", Records::new()));
        }
        let Self { plan, source, destination, progress, assignment, .. } = self;
        let state = destination.state(&planned.block.meta.ulid, planned.block.bytes).await?;
        let retained = BlockSpan::new(state.keep_from_ms.unwrap_or(TimestampMs::MIN), TimestampMs::MAX);
        let mut wanted = open.within(&retained.into());
        let recorded = Recorded::new(planned, &state);
        let mut transfer = Transfer { planned, source, destination, progress, download: None, sent: Sent::default() };
        let replaceable = wanted.within(&plan.fallback(planned)).without(&recorded.begun(&planned.labels));
        if !replaceable.is_empty() {
            let outages = outages::read(&planned.block, &transfer.files().await?)?;
            wanted = wanted.without(&outages.within(&replaceable).at_least(GAP_MIN_MS));
        }
        // A transfer that fails may have stored some series, so no other replica may take over from here on.
        assignment.assign(planned, &wanted);
        transfer.send(&state, &wanted).await?;
        let samples = transfer.sent.samples.into_inner();
        let records = &transfer.sent.records.into_inner() | &recorded.records(&wanted);
        Ok(match beyond_retention(planned, &state) {
            Some(reason) if wanted.is_empty() => Outcome::incomplete(format!("not imported: {reason}")),
            Some(reason) => Outcome::incomplete(format!("{samples} samples; {reason}")),
            None if transfer.sent.bytes.into_inner() == 0 => Outcome::complete("imported already", records),
            None => Outcome::complete(&format!("{samples} samples"), records),
        })
    }

    /// Returns why an imported block is no longer complete. Under a size limit, later blocks displace earlier ones.
    async fn loss(&self, planned: &PlannedBlock, records: &Records) -> Result<Option<String>, ClientError> {
        if records.is_empty() {
            return Ok(None);
        }
        let state = self.destination.state(&planned.block.meta.ulid, 0).await?;
        if state.progress.is_some()
            && !records.is_subset(&Recorded::new(planned, &state).records(&planned.selected.into()))
        {
            let advice = format!("check the retention, which is {}, and import again", state.retention);
            return Ok(Some(format!("samples of its time were deleted during the import: {advice}")));
        }
        Ok(beyond_retention(planned, &state))
    }
}

/// Describes the selected samples of a block that the retention does not keep, if there are any.
fn beyond_retention(planned: &PlannedBlock, state: &ImportState) -> Option<String> {
    let from_ms =
        state.keep_from_ms.max(state.keep_default_from_ms).filter(|from_ms| planned.selected.start_ms < *from_ms)?;
    Some(format!(
        "samples before {} are out of the cluster's retention, which is {} unless retention.yml sets another: raise it and import again, or pass a later --since",
        time(from_ms),
        state.retention
    ))
}
