//! Data files as they are now, for other programs: their paths, or a DuckDB statement over them.

use std::fmt::Write as _;

use anyhow::bail;
use pharos_storage::manifest::{FileEntry, Manifest};

use super::super::table::time;
use super::opened::OpenedStore;

type Listed<'a> = (&'a Manifest, &'a FileEntry);

/// Those that have the samples of one tenant, at least one.
fn with_samples<'a>(files: &[Listed<'a>]) -> anyhow::Result<Vec<Listed<'a>>> {
    // Downsampled copies have no samples of their own.
    let files: Vec<_> = files.iter().copied().filter(|(_, file)| file.resolution_ms == 0).collect();
    let Some((first, _)) = files.first() else {
        bail!("there is no data file of this tenant and time: the newest hours are not in files yet");
    };
    if files.iter().any(|(manifest, _)| manifest.tenant != first.tenant) {
        bail!("the files are of several tenants: choose one with --tenant");
    }
    Ok(files)
}

/// A line each.
pub fn paths(opened: &OpenedStore, files: &[Listed<'_>]) -> anyhow::Result<String> {
    Ok(with_samples(files)?.iter().map(|(_, file)| format!("{}/{}\n", opened.base, file.key)).collect())
}

/// One row for each sample, with the labels as the files have them: those that are frequent in columns of their own.
pub fn statement(opened: &OpenedStore, files: &[Listed<'_>]) -> anyhow::Result<String> {
    let files = with_samples(files)?;
    let (from, to) = (files.iter().map(|(_, file)| file.min_ts).min(), files.iter().map(|(_, file)| file.max_ts).max());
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
    let names = files.iter().map(|(_, file)| format!("        '{}/{}'", opened.base.replace('\'', "''"), file.key));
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
