//! Reads the archive of scrapes of a real node_exporter.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// The interval between two scrapes in the archive.
pub const INTERVAL_MS: i64 = 2000;

/// Returns the scrape bodies in the archive, ordered by file name.
pub fn read_scrapes(archive: &Path) -> Result<Vec<String>> {
    let folder = tempfile::tempdir()?;
    let status =
        Command::new("tar").arg("-xJf").arg(archive).arg("-C").arg(folder.path()).stderr(Stdio::inherit()).status();
    ensure!(status.context("run tar")?.success(), "tar could not read {}", archive.display());
    let mut paths: Vec<_> = std::fs::read_dir(folder.path())?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    paths.sort();
    paths
        .iter()
        .map(|path| {
            let mut text = String::new();
            std::fs::File::open(path)?.read_to_string(&mut text)?;
            Ok(text)
        })
        .collect()
}

/// Returns the labels and value of each sample in a scrape. The bodies are machine-generated, so each line is assumed
/// to be a name, labels without escapes, and a value.
pub fn samples_of(text: &str) -> impl Iterator<Item = (Vec<(&str, &str)>, f64)> {
    text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.trim_end_matches('}').split("\",").filter_map(|label| label.split_once("=\""));
        let labels = labels.map(|(name, value)| (name, value.trim_end_matches('"')));
        Some((std::iter::once(("__name__", name)).chain(labels).collect(), value.parse().ok()?))
    })
}
