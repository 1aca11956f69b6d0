//! One run of an import. It imports each slice, and then checks that all blocks are still stored.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use pharos_maintenance::import::ImportState;
use pharos_storage::manifest::ProgressKind;
use pharos_tsdb_block::crc32c;

use super::account::Account;
use super::basis::Basis;
use super::destination::Destination;
use super::ledger::{Claims, Ledger};
use super::naming::Naming;
use super::other_imports::OtherImports;
use super::outcome::{Outcome, failure};
use super::own_samples::OwnTimes;
use super::parts::PartSource;
use super::plan::{Plan, PlannedBlock};
use super::progress::Progress;
use super::ranks::{Ranked, ranks};
use super::reading::{OpenBlock, assign_roles};
use super::recorded::{Recorded, Records, Variant};
use super::replica_labels::Roles;
use super::report::Report;
use super::retained::Retained;
use super::slices::{Slice, slices};
use super::source::{BlockSource, Download};
use super::survey::{Selection, survey};
use super::transfer::{Sent, Transfer, TransferError, spans_by_layout};
use crate::client::ClientError;
use crate::output::Output;
use crate::spans::Spans;

const OTHER_CHOICE: &str = "not imported: an earlier run has stored its time with other replica labels, or from other \
                            blocks, so samples would count twice: delete that first";

/// The state of each block of a slice in the cluster, by its position in the plan.
type States = BTreeMap<usize, ImportState>;

#[derive(Debug)]
pub(super) struct Session<'a> {
    plan: &'a Plan,
    source: BlockSource,
    destination: Destination,
    other_imports: OtherImports,
    progress: Progress,
    ledger: Ledger,
    /// These two are by the position of the block in the plan.
    runs: Vec<BlockRun>,
    accounts: Vec<Account>,
}

/// What has happened to a block in its slices so far.
#[derive(Debug, Default)]
struct BlockRun {
    download: Option<Download>,
    is_unreadable: bool,
    is_wanted: bool,
    sent: Sent,
    failure: Option<String>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        plan: &'a Plan,
        source: BlockSource,
        destination: Destination,
        other_imports: OtherImports,
    ) -> Self {
        let bytes = plan.blocks.iter().map(|planned| expected_bytes(plan, planned)).sum();
        let progress = Progress::new(bytes, !destination.is_own());
        let ledger = Ledger {
            tails: (!plan.replica_labels.is_empty()).then(BTreeMap::new),
            claims: (plan.label_sets().len() > 1).then(Claims::default),
            ..Ledger::default()
        };
        let runs = plan.blocks.iter().map(|_| BlockRun::default()).collect();
        let accounts = plan.blocks.iter().map(|_| Account::default()).collect();
        Self { plan, source, destination, other_imports, progress, ledger, runs, accounts }
    }

    /// `unlisted` is the number of blocks that could not even be listed.
    pub(super) async fn run(mut self, unlisted: usize, output: Output) -> anyhow::Result<ExitCode> {
        let plan = self.plan;
        let mut report = Report::new(plan, Some(output));
        self.import_slices(&mut report).await.context("run the same command again to resume the import")?;

        for (block, planned) in plan.blocks.iter().enumerate() {
            let Outcome { is_complete, records, .. } = &report.outcomes[block];
            if *is_complete
                && let Some(loss) = self.loss(planned, records).await.context("check the imported blocks")?
            {
                report.revoke(block, loss)?;
            }
        }
        Ok(report.finish(unlisted, &self.progress, &self.ledger)?)
    }

    /// Prints nothing, and returns the outcome of each block.
    pub(super) async fn run_quietly(mut self) -> anyhow::Result<Vec<Outcome>> {
        let mut report = Report::new(self.plan, None);
        self.import_slices(&mut report).await?;
        Ok(report.outcomes)
    }

    async fn import_slices(&mut self, report: &mut Report<'_>) -> anyhow::Result<()> {
        let plan = self.plan;
        let slices = slices(plan);
        for (at, slice) in slices.iter().enumerate() {
            let first = &plan.blocks[slice.blocks[0]];
            let incomplete = || format!("block {} is not complete", first.block.meta.ulid);
            self.progress.begin_block();
            let states = Box::pin(self.import_slice(slice)).await.with_context(incomplete)?;

            for (block, state) in states {
                let planned = &plan.blocks[block];
                for refusal in std::mem::take(&mut self.accounts[block].news) {
                    report.refuse(block, &refusal)?;
                }
                if planned.span().end_ms <= slice.span.end_ms {
                    self.progress.end_block(expected_bytes(plan, planned));
                    report.finish_block(block, self.conclude(block, &state))?;
                }
            }
            if let Some(tails) = &mut self.ledger.tails
                && !slices[at + 1..].iter().any(|later| plan.blocks[later.blocks[0]].labels == first.labels)
            {
                tails.remove(&first.labels);
            }
        }
        Ok(())
    }

    async fn import_slice(&mut self, slice: &Slice) -> Result<States, TransferError> {
        let states = self.states(slice).await?;
        let mut blocks: Vec<OpenBlock<'a>> = Vec::new();
        let mut raw_retained = Spans::default();
        for (&at, state) in &states {
            match self.open(at, slice, state).await {
                Ok(block) => blocks.extend(block),
                Err(error) => {
                    self.runs[at].is_unreadable = true;
                    self.runs[at].failure = Some(failure(error)?);
                }
            }
        }
        for block in blocks.iter().filter(|block| block.planned.is_raw()) {
            let retained = Retained { plan: self.plan, state: &states[&block.at] };
            raw_retained = raw_retained.with(&retained.supplied_by(block.planned));
        }
        if blocks.is_empty() {
            return Ok(states);
        }

        if let Err(reason) = self.rank(slice, &states, &mut blocks) {
            self.fail(&blocks, &reason);
            return Ok(states);
        }
        assign_roles(&mut blocks, &self.plan.replica_labels);
        let selections = match self.select(slice, &blocks, &raw_retained).await {
            Ok(selections) => selections,
            Err(error) => {
                self.fail(&blocks, &failure(error)?);
                return Ok(states);
            }
        };

        if let Err(reason) = self.check_bases(slice, &states, &blocks, &selections) {
            self.fail(&blocks, &reason);
            return Ok(states);
        }
        for (block, selection) in blocks.iter().zip(selections) {
            if let Err(error) = self.send(block, selection, &states[&block.at]).await {
                self.runs[block.at].failure = Some(failure(error)?);
            }
        }
        Ok(states)
    }

    async fn select(
        &mut self,
        slice: &Slice,
        blocks: &[OpenBlock<'_>],
        raw_retained: &Spans,
    ) -> Result<Vec<Selection>, TransferError> {
        let probes = Box::pin(self.other_imports.probe(&self.destination, blocks)).await?;
        let own_times = Box::pin(OwnTimes::find(&self.destination, blocks)).await?;
        Ok(survey(slice.span, blocks, raw_retained, &probes, &own_times, &mut self.accounts, &mut self.ledger)?)
    }

    async fn states(&self, slice: &Slice) -> Result<States, ClientError> {
        // The other replicas add little to what the first one needs of a size limit.
        let blocks = || slice.blocks.iter().map(|at| &self.plan.blocks[*at]);
        let first = blocks().filter(|planned| planned.replica == self.plan.blocks[slice.blocks[0]].replica);
        let bytes = first.map(|planned| expected_bytes(self.plan, planned)).sum();

        let mut states = States::new();
        for (at, planned) in slice.blocks.iter().zip(blocks()) {
            states.insert(*at, self.destination.state(&planned.block.meta.ulid, bytes).await?);
        }
        Ok(states)
    }

    /// Opens a block if any of its times in the slice are wanted. It is downloaded for the first such slice.
    async fn open(
        &mut self,
        at: usize,
        slice: &Slice,
        state: &ImportState,
    ) -> Result<Option<OpenBlock<'a>>, TransferError> {
        let plan = self.plan;
        let planned = &plan.blocks[at];
        let unreadable = slice.blocks.iter().filter(|at| self.runs[**at].is_unreadable);
        let unreadable = Vec::from_iter(unreadable.map(|at| &plan.blocks[*at]));
        let wanted = Retained { plan, state }.wanted(planned, &unreadable).within(&slice.span.into());
        let run = &mut self.runs[at];
        if wanted.is_empty() || run.is_unreadable {
            return Ok(None);
        }

        run.is_wanted = true;
        if run.download.is_none() {
            run.download = self.source.fetch(&planned.block).await?;
        }
        let files = planned.block.files()?;
        planned.block.check_times(&files)?;
        planned.block.segments()?;

        let recorded = Recorded::new(planned, state);
        run.sent.records.get_mut().extend(recorded.records(&wanted));
        let naming = Naming { external: planned.labels.clone(), roles: Roles::new() };
        let read =
            if planned.is_raw() { Spans::from(planned.span()).within(&slice.span.into()) } else { wanted.clone() };
        let earlier = recorded.begun_by_earlier_releases(&planned.labels);

        let layouts = state.layouts(&self.destination.tenant);
        let eras = layouts.iter().flat_map(|layouts| spans_by_layout(layouts, planned.span())).map(|(span, _)| span);
        let ends = wanted.iter().chain(eras).flat_map(|span| [span.start_ms, span.end_ms]);
        let basis = Basis::new(ends.chain(recorded.cuts()));
        let files = Arc::new(files);
        Ok(Some(OpenBlock { at, planned, files, naming, basis, rank: 0, wanted, read, earlier }))
    }

    /// Fails with the reason if an earlier run has made a choice with which samples of this one would count twice.
    fn check_bases(
        &mut self,
        slice: &Slice,
        states: &States,
        blocks: &[OpenBlock<'_>],
        selections: &[Selection],
    ) -> Result<(), String> {
        let mut changed = Spans::default();
        let mut is_selected = true;
        for (block, selection) in blocks.iter().zip(selections) {
            let spans =
                Recorded::new(block.planned, &states[&block.at]).on_other_basis(&selection.basis, &block.wanted);
            is_selected &= spans.without(&block.planned.selected.into()).is_empty();
            changed = changed.with(&spans);
        }
        if changed.is_empty() {
            return Ok(());
        }

        // The difference may only be that this run does not read the blocks of the other times.
        if !is_selected {
            return Err(format!(
                "not imported: an earlier run has chosen other replicas {changed}, so samples could count twice: \
                 include that time in --since and --until"
            ));
        }
        self.ledger.deletions.add(&blocks[0].planned.labels, None, &slice.span.into());
        Err(OTHER_CHOICE.to_owned())
    }

    /// Sets the rank of each block, or returns why none of them may be sent.
    fn rank(&mut self, slice: &Slice, states: &States, blocks: &mut [OpenBlock<'_>]) -> Result<(), String> {
        let mut earlier = Vec::new();
        for (&at, state) in states {
            let planned = &self.plan.blocks[at];
            let recorded = Recorded::new(planned, state);
            let is_replica = blocks.iter().any(|block| block.planned.replica != planned.replica);
            if self.runs[at].is_unreadable
                && is_replica
                && !recorded.begun(&planned.labels).within(&slice.span.into()).is_empty()
            {
                let ulid = &planned.block.meta.ulid;
                return Err(format!("not imported: its time is stored from block {ulid}, which cannot be read now"));
            }
            let ranked = recorded.ranks(slice.span).into_iter();
            earlier.extend(ranked.map(|(rank, span)| Ranked { replica: &planned.replica, rank, span }));
        }

        let Some(ranks) = ranks(blocks.iter().map(|block| &block.planned.replica), &earlier) else {
            self.ledger.deletions.add(&blocks[0].planned.labels, None, &slice.span.into());
            return Err(OTHER_CHOICE.to_owned());
        };
        let ranks = Vec::from_iter(blocks.iter().map(|block| ranks[&block.planned.replica]));
        blocks.iter_mut().zip(ranks).for_each(|(block, rank)| block.rank = rank);
        Ok(())
    }

    async fn send(
        &self,
        block: &OpenBlock<'_>,
        selection: Selection,
        state: &ImportState,
    ) -> Result<(), TransferError> {
        let planned = block.planned;
        let source = Arc::new(PartSource {
            files: Arc::clone(&block.files),
            naming: block.naming.clone(),
            resolution_ms: planned.resolution_ms(),
        });
        for ((replica, copies), series) in &selection.layers {
            let layer =
                [replica.as_bytes(), &(*copies as u64).to_le_bytes()[..], &selection.omissions.to_le_bytes()[..]];
            let variant = Variant {
                rank: block.rank,
                basis: &selection.basis,
                content: crc32c(&layer.concat()),
                is_as_earlier: selection.omissions == 0 && !selection.has_histogram_windows,
            };
            let sent = &self.runs[block.at].sent;
            let transfer = Transfer {
                planned,
                source: &source,
                series,
                variant,
                destination: &self.destination,
                progress: &self.progress,
                sent,
            };
            for (kind, times) in kinds(Retained { plan: self.plan, state }, planned, &block.wanted) {
                transfer.send(state, kind, &times).await?;
            }
        }
        Ok(())
    }

    fn fail(&mut self, blocks: &[OpenBlock<'_>], reason: &str) {
        blocks.iter().for_each(|block| self.runs[block.at].failure = Some(reason.to_owned()));
    }

    /// Returns the outcome of a block after its last slice, and frees its download.
    fn conclude(&mut self, block: usize, state: &ImportState) -> Outcome {
        let planned = &self.plan.blocks[block];
        let retained = Retained { plan: self.plan, state };
        let BlockRun { is_wanted, sent, failure, .. } = std::mem::take(&mut self.runs[block]);
        let account = std::mem::take(&mut self.accounts[block]);
        if let Some(failure) = failure {
            return Outcome::incomplete(failure);
        }

        let series = account.counts();
        let message = if !is_wanted {
            "not needed: other blocks have its time".to_owned()
        } else if !sent.is_empty() || series.refused > 0 {
            format!("{} samples", sent.samples())
        } else if series.stored == 0 && series.duplicate > 0 {
            "not needed: another replica or Pharos itself covers its time".to_owned()
        } else {
            "imported already".to_owned()
        };
        let outcome = match retained.shortfall(planned) {
            Some(reason) if !is_wanted => Outcome::expired(format!("not imported: {reason}")),
            Some(reason) => Outcome::expired(format!("{} samples; {reason}", sent.samples())),
            None => Outcome::complete(&message, sent.records.into_inner()).with_remark(retained.coarsening(planned)),
        };
        outcome.with_remark(account.remark()).with_series(series).with_fault(account.fault())
    }

    /// Returns why an imported block is no longer complete. Under a size limit, later blocks displace earlier ones.
    async fn loss(&self, planned: &PlannedBlock, records: &Records) -> Result<Option<String>, ClientError> {
        let state = self.destination.state(&planned.block.meta.ulid, 0).await?;
        let retained = Retained { plan: self.plan, state: &state };
        // The progress of raw samples ends with them, also if their downsampled files remain.
        let replaced = if planned.is_raw() { retained.only_downsampled() } else { Spans::default() };
        let left = Recorded::new(planned, &state).records(&planned.span().into());
        if records.difference(&left).any(|(_, span)| replaced.within(&Spans::from(*span)).is_empty()) {
            let advice = format!("check the retention, which is {}, and import again", state.retention);
            return Ok(Some(format!("samples of its time were deleted during the import: {advice}")));
        }
        Ok(retained.shortfall(planned))
    }
}

/// Returns what each of the `wanted` times of a block is stored as.
fn kinds(retained: Retained<'_>, planned: &PlannedBlock, wanted: &Spans) -> Vec<(ProgressKind, Spans)> {
    if planned.is_raw() {
        return vec![(ProgressKind::Raw, wanted.clone())];
    }
    let mut finer = Spans::default();
    if planned.resolution_ms() == ProgressKind::FiveMinutes.resolution_ms() {
        let kept = wanted.within(&retained.at(planned.resolution_ms()));
        finer = kept.widened(ProgressKind::Hourly.resolution_ms()).within(wanted);
    }
    let hourly = wanted.without(&finer);
    vec![(ProgressKind::FiveMinutes, finer), (ProgressKind::Hourly, hourly)]
}

/// Returns the size of a block, or 0 if finer blocks have all of its time.
fn expected_bytes(plan: &Plan, planned: &PlannedBlock) -> u64 {
    if plan.finest_times(planned).is_empty() { 0 } else { planned.block.bytes }
}
