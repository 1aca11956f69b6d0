//! Exposes the current data files to other programs, as a list of paths or as a DuckDB statement.

use std::fmt::Write as _;

use anyhow::bail;
use pharos_storage::manifest::{FileEntry, Manifest};

use super::super::table::time;
use super::opened::OpenedStore;

type Listed<'a> = (&'a Manifest, &'a FileEntry);

/// Returns the raw data files. Fails unless there is at least one and all belong to the same tenant.
fn with_samples<'a>(files: &[Listed<'a>]) -> anyhow::Result<Vec<Listed<'a>>> {
    // Downsampled files only repeat the samples of raw files.
    let files: Vec<_> = files.iter().copied().filter(|(_, file)| file.resolution_ms == 0).collect();
    let Some((first, _)) = files.first() else {
        bail!("no data file matches this tenant and time range: the most recent hours are not yet in data files");
    };
    if files.iter().any(|(manifest, _)| manifest.tenant != first.tenant) {
        bail!("the files belong to several tenants: choose one with --tenant");
    }
    Ok(files)
}

/// Formats the paths of the raw data files, one per line.
pub(super) fn paths(opened: &OpenedStore, files: &[Listed<'_>]) -> anyhow::Result<String> {
    Ok(with_samples(files)?.iter().map(|(_, file)| format!("{}/{}\n", opened.base, file.key)).collect())
}

/// Returns a DuckDB statement that yields one row per sample. Labels are laid out as in the files, where frequent
/// labels have their own columns.
pub(super) fn statement(opened: &OpenedStore, files: &[Listed<'_>]) -> anyhow::Result<String> {
    let files = with_samples(files)?;
    let from = files.iter().map(|(_, file)| file.min_ts).min();
    let to = files.iter().map(|(_, file)| file.max_ts).max();
    let mut text = format!(
        "-- Samples of tenant {} from {} to {}. Files are replaced as they are compacted: make the statement anew after a quarter of an hour.\n\
         SELECT COLUMNS('^(name|l_.+|labels_rest)$'), epoch_ms(ts) AS time, coalesce(v, m / 10 ^ scale) AS value\n\
         FROM (\n    \
         SELECT COLUMNS('^(name|l_.+|labels_rest|scale)$'), unnest(ts) AS ts, unnest(m) AS m, unnest(v) AS v\n    \
         FROM read_parquet([\n",
        files[0].0.tenant,
        time(from.unwrap_or_default()),
        time(to.unwrap_or_default()),
    );

    let names = files.iter().map(|(_, file)| format!("{}/{}", opened.base, file.key));
    let names = names.map(|path| format!("        '{}'", path.replace('\'', "''")));
    text.push_str(&names.collect::<Vec<_>>().join(",\n"));
    text.push_str("\n    ], union_by_name = true)\n)");

    let range = opened.range;
    let bounds = [("ts >= ", range.start_ms, i64::MIN), ("ts <= ", range.end_ms, i64::MAX)];
    let bounds: Vec<String> = bounds
        .into_iter()
        .filter(|(_, bound, none)| bound != none)
        .map(|(condition, bound, _)| format!("{condition}{bound}"))
        .collect();
    if !bounds.is_empty() {
        write!(text, "\nWHERE {}", bounds.join(" AND "))?;
    }

    text.push_str(";\n");
    Ok(text)
}
