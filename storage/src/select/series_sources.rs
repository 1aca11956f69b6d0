//! Groups the rows of files and the series of the head by their labels.

use hashbrown::HashTable;

use super::files::{ROWS_PER_CHECK, SelectedFile};
use crate::head::HeadSelection;
use crate::read::{CancelCheck, Projection, ReadError};

/// The `origin` value that denotes the head.
pub(super) const HEAD: u32 = u32::MAX;

/// Sources grouped by series.
#[derive(Debug)]
pub(super) struct SeriesSources {
    pub(super) sources: Vec<Source>,
    /// The end offset of each series in `sources`.
    pub(super) ends: Vec<u32>,
}

impl SeriesSources {
    /// Groups the series of the head and the `rows` of each file.
    pub(super) fn group(
        head: Option<&HeadSelection>,
        files: &[SelectedFile],
        rows: Vec<Vec<u32>>,
        caller: &CancelCheck,
    ) -> Result<Self, ReadError> {
        let head_len = head.map_or(0, HeadSelection::len) as u32;
        let of_files: Vec<_> = (0..).zip(rows).filter(|(_, rows)| !rows.is_empty()).collect();
        // A file has each series once.
        if let (&[(origin, ref rows)], 0) = (&of_files[..], head_len) {
            let sources = rows.iter().map(|&row| Source { origin, row }).collect();
            return Ok(Self { sources, ends: (1..=rows.len() as u32).collect() });
        }
        let mut grouper = SeriesGrouper { head, files, ..SeriesGrouper::default() };
        for (origin, rows) in of_files {
            grouper.add_all(origin, rows.into_iter(), caller)?;
        }
        grouper.add_all(HEAD, 0..head_len, caller)?;
        Ok(grouper.finish())
    }

    pub(super) fn of(&self, series: usize) -> &[Source] {
        let start = if series == 0 { 0 } else { self.ends[series - 1] };
        &self.sources[start as usize..self.ends[series] as usize]
    }

    pub(super) fn retain(&self, keep: impl Fn(&[Source]) -> bool) -> Self {
        let mut kept = Self { sources: Vec::new(), ends: Vec::new() };
        for of_series in (0..self.ends.len()).map(|series| self.of(series)).filter(|sources| keep(sources)) {
            kept.sources.extend_from_slice(of_series);
            kept.ends.push(kept.sources.len() as u32);
        }
        kept
    }
}

/// A row in one file, identified by the file's position in the list, or a series in the head.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub origin: u32,
    pub row: u32,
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
    members: Vec<(u32, Source)>,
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
        self.members.push((number, source));
    }

    fn finish(self) -> SeriesSources {
        let mut ends = vec![0_u32; self.series.len()];
        self.members.iter().for_each(|(number, _)| ends[*number as usize] += 1);
        let mut total = 0;
        let mut next: Vec<u32> = Vec::with_capacity(ends.len());
        for end in &mut ends {
            next.push(total);
            total += *end;
            *end = total;
        }
        let mut sources = vec![Source { origin: HEAD, row: 0 }; self.members.len()];
        for (number, source) in self.members {
            let position = &mut next[number as usize];
            sources[*position as usize] = source;
            *position += 1;
        }
        SeriesSources { sources, ends }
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
