//! Groups the rows of files and the series of the head by their labels.

use hashbrown::HashTable;
use pharos_model::{Grouped, TimeRange};

use super::files::{ROWS_PER_CHECK, SelectedFile};
use crate::head::HeadSelection;
use crate::read::{CancelCheck, Projection, ReadError};

/// The `origin` value that denotes the head.
pub(super) const HEAD: u32 = u32::MAX;

/// Sources grouped by series.
pub(super) type SeriesSources = Grouped<Source>;

/// Groups the series of the head and the `rows` of each file.
pub(super) fn group_sources(
    head: Option<&HeadSelection>,
    files: &[SelectedFile],
    rows: Vec<Vec<u32>>,
    caller: &CancelCheck,
) -> Result<SeriesSources, ReadError> {
    let head_len = head.map_or(0, HeadSelection::len) as u32;
    let of_files: Vec<_> = (0..).zip(rows).filter(|(_, rows)| !rows.is_empty()).collect();
    // A file has each series once.
    if let (&[(origin, ref rows)], 0) = (&of_files[..], head_len) {
        return Ok(Grouped::singletons(rows.iter().map(|&row| Source { origin, row }).collect()));
    }
    let mut grouper = SeriesGrouper { head, files, ..SeriesGrouper::default() };
    for (origin, rows) in of_files {
        grouper.add_all(origin, rows.into_iter(), caller)?;
    }
    grouper.add_all(HEAD, 0..head_len, caller)?;
    Ok(Grouped::new(&grouper.members, grouper.series.len()))
}

/// A row in one file, identified by the file's position in the list, or a series in the head.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub origin: u32,
    pub row: u32,
}

impl Source {
    /// Returns a range that includes all samples of this source.
    pub(super) fn times(self, head: Option<&HeadSelection>, files: &[SelectedFile]) -> TimeRange {
        match files.get(self.origin as usize) {
            Some(selected) => selected.row_times(self.row),
            None => TimeRange::new(head.and_then(HeadSelection::min_ts).unwrap_or(i64::MIN), i64::MAX),
        }
    }
}

/// Returns whether each source of a series begins after the previous one has ended, as they usually do.
pub(super) fn are_consecutive(sources: &[Source], head: Option<&HeadSelection>, files: &[SelectedFile]) -> bool {
    sources.iter().map(|source| source.times(head, files)).is_sorted_by(|before, next| before.end_ms < next.start_ms)
}

/// Groups the sources of each series, comparing hashes first and then the label bytes.
#[derive(Default)]
struct SeriesGrouper<'a> {
    head: Option<&'a HeadSelection>,
    files: &'a [SelectedFile],
    table: HashTable<u32>,
    /// The first source and the hash of each series.
    series: Vec<(Source, u64)>,
    /// Every source with its series number, in insertion order.
    members: Vec<(usize, Source)>,
    bytes: Vec<u8>,
    other: Vec<u8>,
}

impl SeriesGrouper<'_> {
    fn add_all(&mut self, origin: u32, rows: impl Iterator<Item = u32>, caller: &CancelCheck) -> Result<(), ReadError> {
        for (at, row) in rows.enumerate() {
            if at % ROWS_PER_CHECK == 0 {
                caller.check()?;
            }
            self.add(Source { origin, row });
        }
        Ok(())
    }

    fn add(&mut self, source: Source) {
        let Self { head, files, table, series, bytes, other, .. } = self;
        fill_label_bytes(*head, files, source, &Projection::ALL, bytes);
        let hash = twox_hash::XxHash3_64::oneshot(bytes);

        let same = |known: &u32| {
            let (first, known_hash) = series[*known as usize];
            known_hash == hash && {
                fill_label_bytes(*head, files, first, &Projection::ALL, other);
                other == bytes
            }
        };
        let found = table.find(hash, same).copied();

        let number = found.unwrap_or_else(|| {
            let number = series.len() as u32;
            series.push((source, hash));
            table.insert_unique(hash, number, |known| series[*known as usize].1);
            number
        });
        self.members.push((number as usize, source));
    }
}

pub(super) fn fill_label_bytes(
    head: Option<&HeadSelection>,
    files: &[SelectedFile],
    source: Source,
    projection: &Projection,
    out: &mut Vec<u8>,
) {
    match files.get(source.origin as usize) {
        Some(selected) => selected.file.index().projected_label_bytes(source.row, projection, out),
        None => {
            out.clear();
            out.extend_from_slice(head.expect("a source is in a file or in the head").label_bytes(source.row as usize));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_that_nobody_waits_for_are_not_brought_together() {
        let mut grouping = SeriesGrouper::default();
        assert!(grouping.add_all(HEAD, 0..1, &CancelCheck::is_cancelled()).is_err());
        assert!(grouping.members.is_empty());
    }
}
