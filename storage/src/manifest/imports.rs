//! Manifest support for imported blocks: their data files and their import progress.
//!
//! An imported file must not cover a block of the head, or that block would appear to be sealed. Its span is therefore
//! just the time of its last sample, which also determines its age for retention. The progress of a block is updated in
//! the same version that adds its files, and is forgotten in the one that removes samples of its time.

use pharos_model::{BlockSpan, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{Copies, Edit, FileEntry, Manifest};
use crate::downsample::{RESOLUTIONS_MS, window_end};
use crate::keys::{imported_block, is_ended, is_imported};

/// A time in a [`ProgressName`] has this many digits of five bits, because a name has at most 64 characters.
const TIME_DIGITS: usize = 10;
/// Makes such a time positive. It is about 17,000 years.
const TIME_BIAS_MS: i64 = 1 << (5 * TIME_DIGITS - 1);

/// The import progress of a span of one block in one partition. All its samples before `until_ms` are imported, and so
/// are the first `series` series of the part that starts there. The importing client defines the parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportPosition {
    pub until_ms: TimestampMs,
    pub series: u64,
}

/// The name under which an [`ImportPosition`] is recorded. The span is in the name, because several spans of a block
/// can be imported, and because every release preserves names that it does not understand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgressName<'a> {
    pub block: &'a str,
    pub kind: ProgressKind,
    pub span: BlockSpan,
}

/// What the parts of a span are stored as. The value is the letter in the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ProgressKind {
    Raw = b'T',
    /// Raw samples, which a leader of an earlier release may since have removed without removing their progress.
    Provisional = b'P',
    /// A 5-minute and an hourly file.
    FiveMinutes = b'M',
    Hourly = b'H',
}

impl ProgressKind {
    const ALL: [Self; 4] = [Self::Raw, Self::Provisional, Self::FiveMinutes, Self::Hourly];

    /// Returns the finest resolution that is stored, which is 0 for raw samples.
    pub fn resolution_ms(self) -> i64 {
        match self {
            Self::Raw | Self::Provisional => 0,
            Self::FiveMinutes => RESOLUTIONS_MS[0],
            Self::Hourly => RESOLUTIONS_MS[1],
        }
    }

    fn letter(self) -> char {
        char::from(self as u8)
    }
}

impl<'a> ProgressName<'a> {
    /// The times that a name can hold.
    pub const TIMES: BlockSpan = BlockSpan { start_ms: -TIME_BIAS_MS, end_ms: TIME_BIAS_MS };

    /// Returns `None` for the name of an earlier release, which does not say where its import began.
    pub fn decode(name: &'a str) -> Option<Self> {
        let (block, times) = name.split_at_checked(name.len().checked_sub(2 * TIME_DIGITS)?)?;
        let (start, end) = times.split_at_checked(TIME_DIGITS)?;
        let time = |digits: &str| Some(i64::from_str_radix(digits, 32).ok()? - TIME_BIAS_MS);
        let kind = ProgressKind::ALL.into_iter().find(|kind| block.ends_with(kind.letter()))?;
        // A block is named by its ULID, and optionally by a hash of its labels.
        let block = block.strip_suffix(kind.letter()).filter(|block| matches!(block.len(), 26 | 43))?;
        Some(Self { block, kind, span: BlockSpan { start_ms: time(start)?, end_ms: time(end)? } })
    }

    /// Both ends of the span must be within [`Self::TIMES`].
    pub fn encode(self) -> String {
        let mut name = format!("{}{}", self.block, self.kind.letter());
        for time_ms in [self.span.start_ms, self.span.end_ms] {
            assert!(Self::TIMES.contains(time_ms), "the time {time_ms} does not fit into a name");
            let digit = |place: usize| char::from_digit((((time_ms + TIME_BIAS_MS) >> (5 * place)) & 31) as u32, 32);
            name.extend((0..TIME_DIGITS).rev().filter_map(digit).map(|digit| digit.to_ascii_uppercase()));
        }
        name
    }
}

impl Manifest {
    /// Returns the import progress of a block, or `None` before its first part.
    pub fn import_position(&self, block: &str) -> Option<ImportPosition> {
        self.imports.get(block).copied()
    }

    /// Returns all import progress whose name begins with `prefix`.
    pub fn import_positions<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, ImportPosition)> {
        let all = self.imports.range(prefix.to_owned()..).map(|(name, position)| (name.as_str(), *position));
        all.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Forgets the progress of the samples that `edit` removes, so that a repeated import sends them again.
    pub(super) fn forget_imports(&mut self, before: &Self, edit: &Edit) {
        match edit {
            _ if self.imports.is_empty() => {}
            Edit::Delete { range, .. } => self.imports.retain(|name, position| match ProgressName::decode(name) {
                Some(name) => !name.span.overlaps(*range),
                // Such progress only prevents an import with other labels, which a deletion is meant to allow.
                None => position.until_ms < range.start_ms,
            }),
            Edit::RemoveFiles(keys)
            | Edit::RemoveRaw(keys)
            | Edit::RemoveByRules { keys, .. }
            | Edit::TakeOut(keys)
            | Edit::Replace { keys, expired_by: Some(_), .. } => {
                self.forget_imports_of(before.all_files().filter(|file| keys.contains(&file.key)));
            }
            _ => {}
        }
    }

    /// Forgets the progress of the samples that these files may have had.
    pub(super) fn forget_imports_of<'a>(&mut self, removed: impl IntoIterator<Item = &'a FileEntry>) {
        let removed = Vec::from_iter(removed);
        let still_hourly = Vec::from_iter(removed.iter().filter_map(|file| self.hourly_progress(file, &removed)));
        let is_removed = |name: ProgressName<'_>| {
            // Raw files are merged, so any file of its time may have a sample. Imported windows stay in their files.
            removed.iter().any(|file| {
                file.resolution_ms == name.kind.resolution_ms()
                    && name.span.overlaps(TimeRange::new(file.min_ts, file.max_ts))
                    && (file.resolution_ms == 0
                        || file.progress_name().is_some_and(|own| (own.block, own.span) == (name.block, name.span)))
            })
        };
        self.imports.retain(|name, _| !ProgressName::decode(name).is_some_and(is_removed));
        self.imports.extend(still_hourly);
    }

    /// Returns the progress that is left without an imported 5-minute file, if all hourly files of its span are listed.
    fn hourly_progress(&self, gone: &FileEntry, removed: &[&FileEntry]) -> Option<(String, ImportPosition)> {
        let is_finer = gone.resolution_ms == ProgressKind::FiveMinutes.resolution_ms();
        let name = gone.progress_name().filter(|name| is_finer && name.kind == ProgressKind::FiveMinutes)?;
        let position = self.import_position(&name.encode())?;
        let copies = Copies::from_manifest(self);
        let files = self.downsampled.iter().chain(removed.iter().copied());
        let mut of_span = files.filter(|file| file.progress_name() == Some(name));
        let kind = ProgressKind::Hourly;
        let is_complete = of_span.all(|file| copies.get(file, kind.resolution_ms()).is_some());
        is_complete.then(|| (ProgressName { kind, ..name }.encode(), position))
    }
}

impl FileEntry {
    /// Returns whether the file contains only imported data, and so represents no block of the head.
    pub fn is_imported(&self) -> bool {
        is_imported(&self.key)
    }

    /// Returns whether the file was made from the downsampled windows of another system. It never had a raw file, and
    /// the times and values of the samples within a window are estimates.
    pub fn has_imported_windows(&self) -> bool {
        self.resolution_ms > 0 && self.progress_name().is_some_and(|name| name.kind.resolution_ms() > 0)
    }

    /// Returns whether the file may say something about `range`. The first sample of an imported histogram is at the end of
    /// its window, and represents the earlier ones too.
    pub(crate) fn represents(&self, range: TimeRange) -> bool {
        if TimeRange::new(self.min_ts, self.max_ts).overlaps(range) {
            return true;
        }
        if self.resolution_ms == 0 {
            return false;
        }

        let first_window_ms = window_end(self.min_ts, self.resolution_ms).saturating_sub(self.resolution_ms - 1);
        TimeRange::new(first_window_ms, self.min_ts).overlaps(range) && self.has_imported_windows()
    }

    fn progress_name(&self) -> Option<ProgressName<'_>> {
        imported_block(&self.key).and_then(ProgressName::decode)
    }

    /// Returns whether the file has series that left the head before their block was sealed. It counts as imported,
    /// but its span begins with its block, so that it precedes the sealed file.
    pub(crate) fn has_ended_series(&self) -> bool {
        is_ended(&self.key)
    }
}

/// Returns the span of an imported file whose last sample is at `max_ts`.
pub(crate) fn imported_span(max_ts: TimestampMs) -> BlockSpan {
    BlockSpan { start_ms: max_ts, end_ms: max_ts.saturating_add(1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_span_and_earlier_names_have_none() {
        let ulid = "01HF8T2AAA000000000000TEST";
        let name = ProgressName { block: ulid, kind: ProgressKind::Raw, span: BlockSpan::new(-1, 33) };
        assert_eq!(name.encode(), format!("{ulid}TFVVVVVVVVVG000000011"));
        assert_eq!(ProgressName::decode(&name.encode()), Some(name));
        for suffix in ["", "E1", "X0123456789ABCDEF", "X0123456789ABCDEFE100"] {
            assert_eq!(ProgressName::decode(&format!("{ulid}{suffix}")), None);
        }
    }
}
