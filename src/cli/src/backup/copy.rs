//! `pharos backup copy`.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use pharos_maintenance::state_backup::KeyFiles;
use pharos_model::Clock;
use pharos_model::clock::SystemClock;
use pharos_storage::backup::{CopyProgress, Findings, Inventory, copy};
use pharos_storage::object::{Bucket, override_variables};
use serde_json::json;

use super::super::eprint_line;
use super::super::location::Location;
use super::super::output::Output;
use super::super::rehearsal::{rehearse, table_of_holes};
use super::super::table::bytes;
use super::verify::{accept_doubts_arg, is_complete};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time that a cluster which has taken the copy into use gets to write its receipts.
const RECEIPTS_WAIT_MAX: Duration = Duration::from_secs(45);
const RECEIPTS_PAUSE: Duration = Duration::from_secs(1);

pub(super) fn command() -> Command {
    let store = |name: &'static str, help: &'static str| Arg::new(name).required(true).help(help);
    Command::new("copy")
        .about("Make or update a consistent copy of an object store, while its cluster runs")
        .arg(store("FROM", "The object store: a URL as in --object-store, the store's directory, or the --storage.path of a node."))
        .arg(store("TO", "An empty bucket prefix or directory, or an earlier copy of the same store."))
        .arg(accept_doubts_arg())
        .after_help(
            "The copy restores everything that FROM had when the command began. Only new objects are transferred. Objects that FROM no longer needs are deleted from TO at the end. If the command is interrupted, TO still restores the previous copy, and running it again continues.\n\n\
             At the end, the copy is checked as by `pharos backup verify`, which needs memory and temporary space for the heads of one partition.\n\n\
             A variable with the prefix PHAROS_FROM_ or PHAROS_TO_ applies to one side only, as in PHAROS_TO_AWS_ENDPOINT_URL. Other commands, such as verify, ignore it.\n\n\
             Exit codes: 0 the copy is complete; 1 it is not, or may not be; 2 invalid usage.",
        )
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let [from, to] = ["FROM", "TO"].map(|name| matches.get_one::<String>(name).expect("clap requires it"));
    let source = Location::existing(from).and_then(|at| at.open_with(environment("PHAROS_FROM_", std::env::vars())));
    let source = source.with_context(|| format!("open {from}"))?;
    let target = Location::any(to).and_then(|at| at.open_with(environment("PHAROS_TO_", std::env::vars())));
    let target = target.with_context(|| format!("open {to}"))?;

    let progress = CopyProgress::default();
    let began = Instant::now();
    let now_ms = SystemClock::default().now_ms();
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let mut copying = Box::pin(copy(&source, &target, &progress, now_ms));
    loop {
        if let Ok(copied) = tokio::time::timeout(PROGRESS_INTERVAL, &mut copying).await {
            copied.with_context(|| format!("copy {from} to {to}"))?;
            break;
        }
        if progress.has_listed.load(Ordering::Relaxed) {
            let done = bytes(count(&progress.bytes));
            let left = bytes(count(&progress.bytes_left));
            let objects = count(&progress.objects);
            eprint_line(format_args!("copied {objects} objects with {done}, {left} of data files remain"));
        } else {
            eprint_line("listing the objects to copy");
        }
    }
    // An interrupted run may have left parts of objects behind. No node has the ID 0.
    target.remove_abandoned_uploads(0, now_ms);
    target.abort_abandoned_uploads(now_ms).await;

    let findings = Box::pin(verify(&target)).await.with_context(|| format!("verify {to}"))?;
    let is_complete = is_complete(&findings, matches);
    let [objects, size, deleted] = [&progress.objects, &progress.bytes, &progress.deleted].map(count);
    let seconds = began.elapsed().as_secs_f64();
    Output::of(matches).result(
        &json!({
            "objects": objects,
            "bytes": size,
            "deleted": deleted,
            "seconds": seconds,
            "complete": is_complete,
            "holes": findings.holes,
            "doubts": findings.doubts,
        }),
        format_args!(
            "{}: wrote {objects} objects with {} and deleted {deleted} in {seconds:.1} s",
            verdict(&findings, is_complete),
            bytes(size)
        ),
    )?;
    Ok(ExitCode::from(u8::from(!is_complete)))
}

/// A cluster that has waited for the copy removes its inventory at once, and writes receipts in its place a little later.
async fn verify(target: &Bucket) -> anyhow::Result<Findings> {
    let began = Instant::now();
    loop {
        let is_last = began.elapsed() >= RECEIPTS_WAIT_MAX;
        let findings = rehearse(target, false, KeyFiles::default()).await?.findings;
        if findings.holes.is_empty() || is_last || Inventory::read(target).await?.is_some() {
            return Ok(findings);
        }
        tokio::time::sleep(RECEIPTS_PAUSE).await;
    }
}

/// Returns what the copy lacks or may lack, followed by the start of the last line.
fn verdict(findings: &Findings, is_complete: bool) -> String {
    let mut lines: Vec<_> = findings.doubts.iter().map(|doubt| format!("doubt: {doubt}")).collect();
    let verdict = if !findings.holes.is_empty() {
        lines.push(table_of_holes(&findings.holes));
        "data is missing from the copy"
    } else if findings.doubts.is_empty() {
        "the copy is complete"
    } else if is_complete {
        "the copy is complete, apart from the doubts"
    } else {
        lines.push("Pass --accept-doubts if you expect this.".to_owned());
        "the copy may lack samples"
    };
    lines.push(verdict.to_owned());
    lines.join("\n")
}

/// Returns the variables for one side. Those with its prefix override the shared ones.
fn environment(prefix: &str, all: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let shared: BTreeMap<_, _> = all.into_iter().collect();
    let own = |(name, value): (&String, &String)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone()));
    let own = shared.iter().filter_map(own).collect();
    override_variables(shared, own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_with_a_prefix_applies_to_its_side_only() {
        let all =
            [("AWS_REGION", "both"), ("PHAROS_TO_AWS_REGION", "to")].map(|(name, value)| (name.into(), value.into()));
        let region = |prefix| environment(prefix, all.clone()).remove("AWS_REGION").unwrap();
        assert_eq!(["PHAROS_FROM_", "PHAROS_TO_"].map(region), ["both", "to"]);
    }
}
