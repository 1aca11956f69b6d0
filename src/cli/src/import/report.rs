//! Prints the results of an import, and decides its exit code.

use std::io;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::account::{Counts, Refusal};
use super::ledger::Ledger;
use super::outcome::Outcome;
use super::plan::Plan;
use super::progress::{Progress, clear_bar};
use super::replica_labels::ReplicaLabel;
use crate::eprint_line;
use crate::output::Output;

/// The number of refused series in the JSON result. All of them are printed as lines.
const LISTED_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct Report<'a> {
    plan: &'a Plan,
    /// Without it, nothing is printed.
    output: Option<Output>,
    /// By the position of the block in the plan.
    pub outcomes: Vec<Outcome>,
    finished: usize,
    refusals: Vec<Value>,
}

impl<'a> Report<'a> {
    pub(super) fn new(plan: &'a Plan, output: Option<Output>) -> Self {
        let outcomes = plan.blocks.iter().map(|_| Outcome::default()).collect();
        Self { plan, output, outcomes, finished: 0, refusals: Vec::new() }
    }

    pub(super) fn refuse(&mut self, block: usize, refusal: &Refusal) -> io::Result<()> {
        let ulid = self.ulid(block);
        if self.refusals.len() < LISTED_MAX {
            self.refusals.push(json!({"block": ulid, "series": refusal.series, "reason": refusal.flaw.to_string()}));
        }
        clear_bar();
        self.note(format_args!("refused in {ulid}: {refusal}"))
    }

    pub(super) fn finish_block(&mut self, block: usize, outcome: Outcome) -> io::Result<()> {
        self.finished += 1;
        let ulid = self.ulid(block);
        self.note(format_args!("{}/{} {ulid}: {}", self.finished, self.outcomes.len(), outcome.message))?;
        self.outcomes[block] = outcome;
        Ok(())
    }

    /// Reports that a finished block is no longer complete.
    pub(super) fn revoke(&mut self, block: usize, reason: String) -> io::Result<()> {
        self.note(format_args!("{}: {reason}", self.ulid(block)))?;
        self.outcomes[block] = Outcome { series: self.outcomes[block].series, ..Outcome::incomplete(reason) };
        Ok(())
    }

    /// `unlisted` is the number of blocks that could not even be listed.
    pub(super) fn finish(self, unlisted: usize, progress: &Progress, ledger: &Ledger) -> io::Result<ExitCode> {
        let mut series = Counts::default();
        let mut blocks = Vec::new();
        for (at, Outcome { is_complete, message, series: counts, .. }) in self.outcomes.iter().enumerate() {
            series += *counts;
            blocks.push(json!({"ulid": self.ulid(at), "success": is_complete, "message": message, "series": counts}));
        }
        let failed = unlisted + self.outcomes.iter().filter(|outcome| !outcome.is_complete).count();
        let deletions = Vec::from_iter(ledger.deletions.commands());
        let result = json!({
            "blocks": blocks,
            "samples": progress.samples(),
            "failed": failed,
            "series": series,
            "refused": self.refusals,
            "delete_first": deletions,
        });
        if let Some(output) = self.output {
            output.result(&result, format_args!("{series}\n{}", progress.summary()))?;
        }

        self.warn_of_labels(ledger);
        if ledger.has_yielded_to_cluster {
            eprint_line(
                "note: some series were left out for the time in which Pharos has scraped or received them too",
            );
        }
        if failed > 0 {
            eprint_line(format_args!("{failed} of the blocks were not imported, or only in part"));
        }
        if !deletions.is_empty() {
            eprint_line(format_args!(
                "Delete what the earlier import has stored, with the same --url and --tenant, and import again. \
                 This also deletes what these series have received from elsewhere in that time:\n  {}",
                deletions.join("\n  ")
            ));
        }
        Ok(ExitCode::from(u8::from(failed > 0)))
    }

    fn note(&self, text: std::fmt::Arguments<'_>) -> io::Result<()> {
        self.output.map_or(Ok(()), |output| output.note(text))
    }

    fn warn_of_labels(&self, ledger: &Ledger) {
        for name in &ledger.kept_labels {
            eprint_line(format_args!(
                "warning: some series have a label {name} of their own. They keep it, because it tells them apart"
            ));
        }
        if !ledger.presumed_replicas.is_empty() {
            eprint_line(format_args!(
                "note: these labels of series were taken for replicas, and removed: {}",
                Vec::from_iter(ledger.presumed_replicas.iter().map(String::as_str)).join(", ")
            ));
        }
        for ReplicaLabel { name, of_blocks, .. } in &self.plan.replica_labels {
            if of_blocks.is_empty() && !ledger.series_labels.contains(name) {
                eprint_line(format_args!("warning: --replica-label: no block and no series has the label {name}"));
            }
        }
    }

    fn ulid(&self, block: usize) -> &'a str {
        &self.plan.blocks[block].block.meta.ulid
    }
}
