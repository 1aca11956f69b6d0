//! The results of a run, as an HTML page (`report.html`), a machine-readable summary (`summary.json`) and text for the
//! terminal.

mod chart;
mod page;
mod timeline;
mod totals;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::check::resumption::{self, Resumption};
use crate::check::{Outcome, Verdict};
use crate::facts::Facts;
use crate::history::{Event, Kind};
use timeline::Timeline;

pub use totals::{Totals, add_up};

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub facts: Facts,
    pub verdicts: Vec<Verdict>,
    /// The outcome counts for each kind of operation.
    pub operations: BTreeMap<String, Ends>,
    pub seconds: f64,
    /// The longest write gap after each fault that left a quorum intact.
    pub resumptions: Vec<Resumption>,
    pub query_failures_ms: Vec<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
}

impl Report {
    pub fn new(facts: Facts, events: &[Event], judge: fn(&[Event], &Facts) -> Vec<Verdict>) -> Self {
        let verdicts = judge(events, &facts);
        let seconds = events.last().map_or(0.0, |event| event.t_ns as f64 / 1e9);
        let resumptions = resumption::resumptions(events);
        let query_failures_ms = resumption::query_failures(events);
        Self { facts, verdicts, operations: ends(events), seconds, resumptions, query_failures_ms }
    }

    /// Returns whether every promise could be checked and was kept.
    pub fn holds(&self) -> bool {
        self.verdicts.iter().all(|verdict| verdict.outcome == Outcome::Holds)
    }

    /// Formats the report for the terminal.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let faults: Vec<String> = self.facts.faults.iter().map(|(name, count)| format!("{name} {count}")).collect();
        writeln!(text, "faults: {}", faults.join(", ")).expect("a string takes everything");
        let done: Vec<String> = self.facts.coverage.iter().map(|(name, count)| format!("{name} {count}")).collect();
        writeln!(text, "nodes: {}", done.join(", ")).expect("a string takes everything");
        for (fault, reason) in &self.facts.skipped {
            writeln!(text, "skipped: {fault}: {reason}").expect("a string takes everything");
        }
        for verdict in &self.verdicts {
            let figures: Vec<String> = verdict.figures.iter().map(|(name, value)| format!("{name} {value}")).collect();
            writeln!(text, "{:?}: {}: {}", verdict.outcome, verdict.checker, figures.join(", "))
                .expect("a string takes everything");
            for (kind, violations) in &verdict.violations {
                for detail in &violations.first {
                    writeln!(text, "    {kind}: {detail}").expect("a string takes everything");
                }
            }
        }
        write!(text, "seed {}", self.facts.seed).expect("a string takes everything");
        text
    }
}

fn ends(events: &[Event]) -> BTreeMap<String, Ends> {
    let mut ends: BTreeMap<String, Ends> = BTreeMap::new();
    for event in events.iter().filter(|event| event.kind != Kind::Invoke) {
        let name = event.action.name();
        // These events are not client operations.
        if ["fault", "heal", "mark", "claims", "farewell", "disks-lost", "observation"].contains(&name) {
            continue;
        }
        let ends = ends.entry(name.to_owned()).or_default();
        match event.kind {
            Kind::Ok => ends.ok += 1,
            Kind::Fail => ends.fail += 1,
            Kind::Info | Kind::Invoke => ends.info += 1,
        }
    }
    ends
}

/// Writes the page and the summary into the run's directory.
pub fn write(folder: &Path, report: &Report, events: &[Event]) -> Result<()> {
    fs::write(folder.join("summary.json"), serde_json::to_string_pretty(report)?)?;
    fs::write(folder.join("report.html"), page::page(report, &Timeline::new(events)))?;
    Ok(())
}

/// Copies a run's summary to the directory `results`, which collects the summaries of many runs.
pub fn keep(results: &Path, folder: &Path) -> Result<()> {
    fs::create_dir_all(results)?;
    let millis = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    fs::copy(folder.join("summary.json"), results.join(format!("run-{millis}.json")))?;
    Ok(())
}

#[cfg(test)]
mod tests;
