//! `pharos store export`: writes samples as TSDB blocks that Prometheus, Thanos and Mimir can read.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_model::{BlockSpan, Matcher, TimeRange};
use pharos_promql::ParserOptions;
use pharos_storage::inspect::{SeriesRequest, StoredSeries};
use pharos_storage::manifest::{FileEntry, Manifest, Tombstone};
use pharos_tsdb_block::chunk::SeriesSamples;
use pharos_tsdb_block::{BlockWriter, WrittenBlock, ulid};
use ring::digest::{SHA256, digest};
use serde_json::json;

use super::super::eprint_line;
use super::super::output::Output;
use super::super::spans::Spans;
use super::super::table::time;
use super::opened::OpenedStore;

/// Maximum time range of a block. The longest data files are aligned to it, so each file is read for only one block.
const BLOCK_MS: i64 = 7 * 24 * 3600 * 1000;
/// The characters of a block's ULID that encode the time and the first hash of [`name`].
const STABLE_NAME_CHARS: usize = 18;

/// Returns the `export` command. `store` already has the arguments that select the data.
pub(super) fn command(store: Command) -> Command {
    store
        .about("Export samples as Prometheus TSDB blocks, which Thanos and Mimir can also read")
        .arg(
            Arg::new("folder")
                .value_name("FOLDER")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("Output directory for the blocks, such as the --storage.tsdb.path of a stopped Prometheus."),
        )
        .arg(
            Arg::new("match")
                .long("match")
                .value_name("SELECTOR")
                .action(ArgAction::Append)
                .value_parser(checked_selector)
                .help("Only these series, such as '{job=\"node\"}'. May be repeated. Default: all."),
        )
        .after_help(
            "After an error, run the same command again. It skips the blocks that already exist.\n\n\
             Exit codes: 0 success; 1 some data is missing; 2 invalid usage.\n\n\
             Example:\n  \
             pharos store export ./data /var/lib/prometheus --start=2026-01-01T00:00:00Z --match='{job=\"node\"}'",
        )
}

/// Validates a selector during argument parsing, so that an invalid one is a usage error before anything is read.
fn checked_selector(text: &str) -> Result<String, String> {
    match pharos_promql::parse_metric_selector(text, &ParserOptions::default()) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// The settings that all blocks of an export share.
struct Export<'a> {
    folder: &'a Path,
    selectors: Vec<String>,
    matcher_sets: Vec<Vec<Matcher>>,
}

pub(super) async fn run(mut opened: OpenedStore, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let folder = matches.get_one::<PathBuf>("folder").expect("clap requires the folder");
    let selectors: Vec<String> = matches.get_many("match").into_iter().flatten().cloned().collect();
    let parse = |selector: &String| {
        let parsed = pharos_promql::parse_metric_selector(selector, &ParserOptions::default());
        parsed.with_context(|| format!("--match={selector}"))
    };
    let matcher_sets = selectors.iter().map(parse).collect::<anyhow::Result<_>>()?;
    let export = Export { folder, selectors, matcher_sets };

    warn_of_downsampled(&opened);
    let spans = spans(&opened)?;
    std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    let claim = opened.bucket.get("v1/cluster.json").await?;

    let output = Output::of(matches);
    let mut samples = 0;
    let mut blocks = 0;
    for (at, range) in spans.iter().enumerate() {
        let name = name(&opened, &claim, &export, *range)?;
        let existing = existing_block(folder, &name)?;
        let progress = format!("{}/{} {}", at + 1, spans.len(), existing.as_ref().unwrap_or(&name));
        if existing.is_some() {
            output.note(format_args!("{progress}: is there already"))?;
            continue;
        }

        let written = write_newest(&mut opened, &export, &name, *range).await?;
        let from = time(written.min_ts);
        let to = time(written.max_ts);
        match written.stats.num_samples {
            0 => output.note(format_args!("{progress}: no samples"))?,
            count => output.note(format_args!("{progress}: {count} samples from {from} to {to}"))?,
        }
        samples += written.stats.num_samples;
        blocks += u64::from(written.stats.num_samples > 0);
    }

    let summary = format!("exported {samples} samples in {blocks} blocks");
    output.result(&json!({"samples": samples, "blocks": blocks}), summary)?;
    Ok(ExitCode::from(u8::from(warn_of_missing(&opened))))
}

/// Data files, grouped with the manifest that lists them.
type Files = Vec<(Arc<Manifest>, Vec<FileEntry>)>;

/// Returns the raw data files that overlap `range`, grouped by manifest.
fn files(opened: &OpenedStore, range: TimeRange) -> Files {
    let is_in = |file: &&FileEntry| TimeRange::new(file.min_ts, file.max_ts).overlaps(range);
    let of_manifest = |manifest: &Manifest| {
        let files: Vec<_> = manifest.files.iter().filter(is_in).cloned().collect();
        (!files.is_empty()).then(|| (Arc::new(manifest.clone()), files))
    };
    opened.manifests().filter_map(of_manifest).collect()
}

/// Returns the time ranges of the blocks. All but the first and the last are whole weeks.
fn spans(opened: &OpenedStore) -> anyhow::Result<Vec<TimeRange>> {
    let found = files(opened, opened.range);
    let Some((first, _)) = found.first() else {
        bail!("no data file matches this tenant and time range: the most recent hours are not yet in data files");
    };
    if found.iter().any(|(manifest, _)| manifest.tenant != first.tenant) {
        bail!("the files belong to several tenants: choose one with --tenant");
    }

    let files = || found.iter().flat_map(|(_, files)| files);
    let start_ms = files().map(|file| file.min_ts).min().unwrap_or_default().max(opened.range.start_ms);
    let end_ms = files().map(|file| file.max_ts).max().unwrap_or_default().min(opened.range.end_ms);

    let mut spans = Vec::new();
    let mut from_ms = start_ms;
    while from_ms <= end_ms {
        let week = BlockSpan::aligned(from_ms, BLOCK_MS);
        let range = TimeRange::new(from_ms, end_ms.min(week.end_ms - 1));
        if files().any(|file| TimeRange::new(file.min_ts, file.max_ts).overlaps(range)) {
            spans.push(range);
        }
        from_ms = week.end_ms;
    }

    Ok(spans)
}

/// Derives the ULID of a block from two hashes. The first identifies the cluster and the selection, and is not changed
/// by compaction, so that a repeated export recognizes its blocks. The second covers the content of the files, because
/// an import skips a ULID that it has seen.
fn name(opened: &OpenedStore, claim: &[u8], export: &Export<'_>, range: TimeRange) -> anyhow::Result<String> {
    let tenant = opened.manifests().next().map(|manifest| &manifest.tenant);
    let mut samples = 0;
    let mut tombstones = Vec::new();
    let mut checksums = Vec::new();
    for (manifest, files) in files(opened, range) {
        samples += files.iter().map(|file| file.samples).sum::<u64>();
        checksums.extend(files.iter().map(|file| file.crc));
        let applies = |tombstone: &&Tombstone| files.iter().any(|file| tombstone.applies_to(file));
        tombstones.extend(manifest.tombstones.iter().filter(applies).cloned());
    }
    let selection = (claim, samples, tombstones, tenant, &export.selectors, range.start_ms, range.end_ms);
    let parts = [serde_json::to_vec(&selection)?, serde_json::to_vec(&checksums)?];
    let mut others = [0; 10];
    for (half, part) in others.chunks_mut(5).zip(parts) {
        half.copy_from_slice(&digest(&SHA256, &part).as_ref()[..half.len()]);
    }
    Ok(ulid(u64::try_from(range.start_ms).unwrap_or_default(), others))
}

/// Returns the name under which an earlier export wrote the block, possibly from files that were compacted since.
fn existing_block(folder: &Path, name: &str) -> std::io::Result<Option<String>> {
    let mut names = std::fs::read_dir(folder)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    Ok(names.find(|found| found.len() == name.len() && found.starts_with(&name[..STABLE_NAME_CHARS])))
}

/// Writes a block. A running cluster may replace data files in the meantime, so after an error this reloads the
/// manifests and retries if the files have changed.
async fn write_newest(
    opened: &mut OpenedStore,
    export: &Export<'_>,
    name: &str,
    range: TimeRange,
) -> anyhow::Result<WrittenBlock> {
    loop {
        let files = files(opened, range);
        let keys = |files: &Files| -> Vec<String> {
            files.iter().flat_map(|(_, files)| files.iter().map(|file| file.key.clone())).collect()
        };
        let before = keys(&files);

        let error = match write(opened, export, name, range, files).await {
            Ok(written) => return Ok(written),
            Err(error) => error,
        };

        opened.read_again().await?;
        if keys(&self::files(opened, range)) == before {
            return Err(error.context(format!("cannot write block {name}")));
        }
    }
}

async fn write(
    opened: &OpenedStore,
    export: &Export<'_>,
    name: &str,
    range: TimeRange,
    files: Files,
) -> anyhow::Result<WrittenBlock> {
    let request = SeriesRequest { matcher_sets: export.matcher_sets.clone(), range };
    let mut series = StoredSeries::open(&opened.bucket, files, request).await?;

    let folder = export.folder.to_owned();
    let name = name.to_owned();
    let written = tokio::task::spawn_blocking(move || {
        let mut block = BlockWriter::create(&folder, name, series.label_texts())?;
        while let Some(labels) = series.next()? {
            let samples = series.samples();
            let samples = SeriesSamples {
                ts: samples.ts,
                values: samples.values,
                histogram_ts: samples.histogram_ts,
                histograms: samples.histograms,
                // Older readers would refuse a block with start timestamps.
                start_timestamps: &[],
            };
            block.append(&labels, samples)?;
        }
        anyhow::Ok(block.finish()?)
    });
    written.await?
}

/// Reports the times without raw samples. Other systems would take a downsampled sample for a single raw one.
fn warn_of_downsampled(opened: &OpenedStore) {
    let mut files = opened.files();
    files.retain(|(manifest, file)| file.resolution_ms > 0 && !manifest.files.iter().any(|raw| file.is_copy_of(raw)));
    let times = Spans::from_iter(files.iter().map(|(_, file)| BlockSpan::new(file.min_ts, file.max_ts + 1)));
    if !times.is_empty() {
        let times = times.joined_to(1);
        eprint_line(format_args!(
            "warning: downsampled data without raw samples is not exported: the store has some {times}"
        ));
    }
}

/// Reports samples that are missing from the blocks because their files are lost or their manifest is unreadable.
/// Returns whether there are any.
fn warn_of_missing(opened: &OpenedStore) -> bool {
    let losses: Vec<_> = opened.manifests().flat_map(|manifest| manifest.lost_in(opened.range)).collect();
    if losses.iter().any(|lost| lost.samples == 0) {
        eprint_line("warning: an unknown number of samples was given up: `pharos backup verify` names their time");
    }
    let lost: u64 = losses.iter().map(|lost| lost.samples).sum();
    if lost > 0 {
        eprint_line(format_args!(
            "warning: {lost} samples are missing: their data files were lost and removed from the manifest"
        ));
    }
    let unknown = opened.unreadable().count();
    if unknown > 0 {
        eprint_line(format_args!("error: the samples of {unknown} partitions are missing, see above"));
    }
    !losses.is_empty() || unknown > 0
}
