//! `pharos store ls`.

use std::process::ExitCode;

use clap::ArgMatches;
use clap::error::ErrorKind;
use pharos_model::{TimestampMs, duration};
use pharos_storage::manifest::{FileEntry, Manifest};
use serde_json::{Value, json};

use super::super::output::Output;
use super::super::table::{bytes, plain, right, shown, time};
use super::super::{print_line, print_text};
use super::opened::OpenedStore;
use super::sql;

pub(super) fn run(opened: &OpenedStore, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let is_json = Output::of(matches).is_json();
    if is_json && (matches.get_flag("sql") || matches.get_flag("paths")) {
        // clap misses this conflict if `-o` precedes the subcommand.
        return Err(clap::Error::raw(ErrorKind::ArgumentConflict, "--sql and --paths have no JSON format\n").into());
    }

    let files = opened.files();
    if matches.get_flag("sql") {
        print_text(sql::statement(opened, &files)?)?;
    } else if matches.get_flag("paths") {
        print_text(sql::paths(opened, &files)?)?;
    } else if is_json {
        let files: Vec<Value> = files.iter().map(|(manifest, file)| as_json(manifest, file)).collect();
        print_line(serde_json::to_string_pretty(&json!({"files": files}))?)?;
    } else if matches.get_flag("files") {
        print_line(each(&files))?;
        print_line(summary(&files))?;
    } else {
        print_line(by_time(&files))?;
        print_line(summary(&files))?;
    }

    Ok(ExitCode::SUCCESS)
}

fn as_json(manifest: &Manifest, file: &FileEntry) -> Value {
    json!({
        "tenant": manifest.tenant,
        "partition": manifest.partition,
        "level": file.level,
        "resolution_ms": file.resolution_ms,
        "min_time_ms": file.min_ts,
        "max_time_ms": file.max_ts,
        "series": file.rows,
        "samples": file.samples,
        "bytes": file.bytes,
        "index_bytes": file.index_bytes,
        "key": file.key,
        "index_key": file.index_key(),
    })
}

/// Formats the level of a file, and its resolution if it is downsampled.
fn kind(level: u8, resolution_ms: i64) -> String {
    if resolution_ms == 0 { level.to_string() } else { format!("{level}, {}", duration::format_ms(resolution_ms)) }
}

fn size(file: &FileEntry) -> u64 {
    file.bytes + file.index_bytes
}

fn each(files: &[(&Manifest, &FileEntry)]) -> String {
    let mut table = plain(&["tenant", "level", "from", "to", "series", "samples", "size", "file"]);
    for (manifest, file) in files {
        table.add_row([
            manifest.tenant.clone(),
            kind(file.level, file.resolution_ms),
            time(file.min_ts),
            time(file.max_ts),
            file.rows.to_string(),
            file.samples.to_string(),
            bytes(size(file)),
            file.key.clone(),
        ]);
    }
    right(&mut table, &[1, 4, 5, 6]);
    shown(&table)
}

/// The files of one tenant, level and resolution that cover the same time range.
struct Group<'a> {
    tenant: &'a str,
    level: u8,
    resolution_ms: i64,
    start_ms: TimestampMs,
    end_ms: TimestampMs,
    files: Vec<&'a FileEntry>,
}

impl Group<'_> {
    fn sum(&self, of: fn(&FileEntry) -> u64) -> u64 {
        self.files.iter().map(|file| of(file)).sum()
    }
}

/// Formats a table with one line for each time range, summing the files of all partitions.
fn by_time(files: &[(&Manifest, &FileEntry)]) -> String {
    let mut groups: Vec<Group<'_>> = Vec::new();
    for &(manifest, file) in files {
        let is_same = |group: &&mut Group<'_>| {
            (group.tenant, group.level, group.resolution_ms, group.start_ms, group.end_ms)
                == (&manifest.tenant, file.level, file.resolution_ms, file.start_ms, file.end_ms)
        };
        match groups.iter_mut().rev().take_while(|group| group.start_ms == file.start_ms).find(is_same) {
            Some(group) => group.files.push(file),
            None => groups.push(Group {
                tenant: &manifest.tenant,
                level: file.level,
                resolution_ms: file.resolution_ms,
                start_ms: file.start_ms,
                end_ms: file.end_ms,
                files: vec![file],
            }),
        }
    }

    let mut table = plain(&["tenant", "level", "from", "to", "files", "series", "samples", "size"]);
    for group in &groups {
        table.add_row([
            group.tenant.to_owned(),
            kind(group.level, group.resolution_ms),
            time(group.files.iter().map(|file| file.min_ts).min().unwrap_or(group.start_ms)),
            time(group.files.iter().map(|file| file.max_ts).max().unwrap_or(group.end_ms)),
            group.files.len().to_string(),
            group.sum(|file| file.rows).to_string(),
            group.sum(|file| file.samples).to_string(),
            bytes(group.sum(size)),
        ]);
    }

    right(&mut table, &[1, 4, 5, 6, 7]);
    shown(&table)
}

fn summary(files: &[(&Manifest, &FileEntry)]) -> String {
    let samples: u64 = files.iter().map(|(_, file)| file.samples).sum();
    let size: u64 = files.iter().map(|(_, file)| size(file)).sum();
    format!("{} data files, {samples} samples, {}", files.len(), bytes(size))
}
