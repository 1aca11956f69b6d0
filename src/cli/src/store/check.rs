//! `pharos store check`.

use std::fmt;
use std::process::ExitCode;

use clap::ArgMatches;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_maintenance::state_backup::KeyFiles;
use pharos_model::{TimeRange, TimestampMs};
use pharos_storage::backup::{Hole, HoleKind};
use pharos_storage::inspect::{CheckDepth, Finding, FindingKind, check_file};
use pharos_storage::manifest::Manifest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::super::output::Output;
use super::super::print_line;
use super::super::rehearsal::{rehearse, table_of_holes};
use super::super::table::{bytes, plain, right, shown, time};
use super::opened::OpenedStore;

/// Number of files that are checked concurrently.
const FILES_AT_ONCE: usize = 8;

pub(super) async fn run(opened: &OpenedStore, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let depth = if matches.get_flag("deep") { CheckDepth::Data } else { CheckDepth::Index };
    let files = opened.files();
    let checks = files.iter().map(|(manifest, file)| async move {
        let found = check_file(&opened.bucket, file, depth).await?;
        let tenant = manifest.tenant.clone();
        let partition = manifest.partition;
        anyhow::Ok(found.map(|finding| Problem { tenant, partition, finding }))
    });
    let found: Vec<_> = stream::iter(checks).buffered(FILES_AT_ONCE).try_collect().await?;
    let found: Vec<_> = found.into_iter().flatten().collect();

    let retired = OtherObjects::of(opened.contents.retired());
    let unnamed = OtherObjects::of(opened.contents.unnamed());
    let unreadable = &opened.contents.unreadable;
    let holes = other_holes(opened).await?;

    if Output::of(matches).is_json() {
        let problems = found.iter().map(|problem| json!(problem));
        let lists = unreadable.iter().map(|lost| {
            json!({"kind": "manifest_unreadable", "tenant": lost.tenant, "partition": lost.partition.0, "reason": lost.reason})
        });
        let problems: Vec<Value> = problems.chain(lists).chain(holes.iter().map(|hole| json!(hole))).collect();
        let found = json!({"files": files.len(), "problems": problems, "retired": retired, "unnamed": unnamed});
        print_line(serde_json::to_string_pretty(&found)?)?;
        return Ok(ExitCode::from(u8::from(!problems.is_empty())));
    }

    if !found.is_empty() {
        print_line(table(&found))?;
    }
    if !holes.is_empty() {
        print_line(table_of_holes(&holes))?;
    }

    let size = bytes(files.iter().map(|(_, file)| file.bytes + file.index_bytes).sum());
    let depth = if depth == CheckDepth::Data { "all data read" } else { "indexes read, --deep reads the data too" };
    print_line(format_args!("{} data files, {size}; {depth}: {}", files.len(), verdict(&found, &holes)))?;
    if retired.objects > 0 {
        print_line(format_args!(
            "{retired} were replaced or are out of retention, and are deleted after --object-store.delete-delay"
        ))?;
    }
    if unnamed.objects > 0 {
        print_line(format_args!(
            "{unnamed} are in no list: a running cluster is just writing them, or deletes them by itself"
        ))?;
    }

    Ok(ExitCode::from(u8::from(!found.is_empty() || !unreadable.is_empty() || !holes.is_empty())))
}

/// Returns the selected holes that a restore would stop at, except for lost data files and manifests, which the check
/// finds by itself.
async fn other_holes(opened: &OpenedStore) -> anyhow::Result<Vec<Hole>> {
    let mut holes = rehearse(&opened.bucket, false, KeyFiles::default()).await?.findings.holes;
    let is_unreadable = |hole: &Hole| {
        let mut unreadable = opened.contents.unreadable.iter();
        unreadable.any(|lost| hole.tenant.as_ref() == Some(&lost.tenant) && hole.partition == Some(lost.partition.0))
    };
    holes.retain(|hole| {
        let range =
            TimeRange::new(hole.min_time_ms.unwrap_or(TimestampMs::MIN), hole.max_time_ms.unwrap_or(TimestampMs::MAX));
        let is_selected = range.overlaps(opened.range) && hole.tenant.as_ref().is_none_or(|of| opened.is_requested(of));
        is_selected && !is_checked(opened, hole) && !is_unreadable(hole)
    });
    Ok(holes)
}

/// Returns whether a hole is a data file of a manifest that has a pointer object. A restore also adopts others.
fn is_checked(opened: &OpenedStore, hole: &Hole) -> bool {
    let mut files = opened.manifests().flat_map(Manifest::all_files);
    hole.kind == HoleKind::DataFile && files.any(|file| hole.reason.starts_with(&file.key))
}

/// A problem with a file, and the tenant and partition that the file belongs to.
#[derive(Serialize, Deserialize)]
pub(super) struct Problem {
    pub tenant: String,
    pub partition: u16,
    #[serde(flatten)]
    pub finding: Finding,
}

/// The count and size of objects that are not current data files.
#[derive(Serialize)]
struct OtherObjects {
    objects: usize,
    bytes: u64,
}

impl OtherObjects {
    fn of<'a>(objects: impl Iterator<Item = (&'a str, u64)>) -> Self {
        objects.fold(Self { objects: 0, bytes: 0 }, |rest, (_, bytes)| Self {
            objects: rest.objects + 1,
            bytes: rest.bytes + bytes,
        })
    }
}

impl fmt::Display for OtherObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} objects with {}", self.objects, bytes(self.bytes))
    }
}

pub(super) fn table(found: &[Problem]) -> String {
    let mut table = plain(&["problem", "tenant", "from", "to", "samples", "object", "reason"]);
    for Problem { tenant, finding, .. } in found {
        let problem = match finding.kind {
            FindingKind::DataMissing => "DATA MISSING",
            FindingKind::DataDamaged => "DATA DAMAGED",
            FindingKind::IndexMissing => "index missing",
            FindingKind::IndexDamaged => "index damaged",
        };
        table.add_row([
            problem.to_owned(),
            tenant.clone(),
            time(finding.min_ts),
            time(finding.max_ts),
            finding.samples.to_string(),
            finding.key.clone(),
            finding.reason.clone(),
        ]);
    }

    right(&mut table, &[4]);
    shown(&table)
}

fn verdict(found: &[Problem], holes: &[Hole]) -> String {
    let lost: Vec<&Finding> = found.iter().map(|problem| &problem.finding).filter(|one| one.kind.is_loss()).collect();
    let indexes = found.len() - lost.len();
    let samples: u64 = lost.iter().map(|finding| finding.samples).sum();
    match (lost.len(), indexes) {
        (0, _) if !holes.is_empty() => "data is missing, and a restore would stop".to_owned(),
        (0, 0) => "all is whole".to_owned(),
        (0, _) => {
            format!("{indexes} indexes have to be made anew, which a node does when it reads them; nothing is lost")
        }
        (files, _) => format!(
            "{files} data files with {samples} samples are missing or damaged, and queries that need them fail. Put them back from a backup or \
             an older version of the objects, or let `pharos store repair` take them out"
        ),
    }
}
