//! Manifest support for imported blocks: their data files and their import progress.
//!
//! An imported file must not cover a block of the head, or that block would appear to be sealed. Its span is therefore
//! just the time of its last sample, which also determines its age for retention. The progress of a block is updated in
//! the same version that adds its files, and is forgotten in the one that removes samples of its time.

use pharos_model::{BlockSpan, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{Edit, FileEntry, Manifest};
use crate::keys::{is_ended, is_imported};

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
    pub span: BlockSpan,
}

impl<'a> ProgressName<'a> {
    /// The times that a name can hold.
    pub const TIMES: BlockSpan = BlockSpan { start_ms: -TIME_BIAS_MS, end_ms: TIME_BIAS_MS };

    /// Returns `None` for the name of an earlier release, which does not say where its import began.
    pub fn decode(name: &'a str) -> Option<Self> {
        let (block, times) = name.split_at_checked(name.len().checked_sub(2 * TIME_DIGITS)?)?;
        let (start, end) = times.split_at_checked(TIME_DIGITS)?;
        let time = |digits: &str| Some(i64::from_str_radix(digits, 32).ok()? - TIME_BIAS_MS);
        // A block is named by its ULID, and optionally by a hash of its labels.
        let block = block.strip_suffix('T').filter(|block| matches!(block.len(), 26 | 43))?;
        Some(Self { block, span: BlockSpan { start_ms: time(start)?, end_ms: time(end)? } })
    }

    /// Both ends of the span must be within [`Self::TIMES`].
    pub fn encode(self) -> String {
        let mut name = format!("{}T", self.block);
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

    /// Forgets the progress of the times from which `edit` removes raw samples, so that a repeated import sends them
    /// again. `before` has the raw files before the edit.
    pub(super) fn forget_imports(&mut self, before: &[FileEntry], edit: &Edit) {
        if self.imports.is_empty() {
            return;
        }
        let removed = removed_times(before, edit);
        self.imports.retain(|name, position| match (ProgressName::decode(name), edit) {
            (Some(name), _) => !removed.iter().any(|range| name.span.overlaps(*range)),
            // Such progress only prevents an import with other labels, which a deletion is meant to allow.
            (None, Edit::Delete { range, .. }) => position.until_ms < range.start_ms,
            (None, _) => true,
        });
    }

    /// Forgets the progress of the times of files that the store no longer has.
    pub(super) fn forget_imports_of(&mut self, missing: &[FileEntry]) {
        self.forget_imports(missing, &Edit::TakeOut(missing.iter().map(|file| file.key.clone()).collect()));
    }
}

fn removed_times(files: &[FileEntry], edit: &Edit) -> Vec<TimeRange> {
    let listed = |keys: &[String]| Vec::from_iter(files.iter().filter(|file| keys.contains(&file.key)));
    let removed = match edit {
        Edit::Delete { range, .. } => return vec![*range],
        Edit::RemoveFiles(keys) | Edit::RemoveRaw(keys) | Edit::TakeOut(keys) => listed(keys),
        Edit::Replace { keys, by, .. }
            if by.iter().map(|file| file.samples).sum::<u64>() < distinct_samples_min(listed(keys)) =>
        {
            listed(keys)
        }
        _ => Vec::new(),
    };
    removed.into_iter().map(|file| TimeRange::new(file.min_ts, file.max_ts)).collect()
}

/// Returns how many samples a merge keeps at least, unless some have expired. Files that overlap may repeat each other.
fn distinct_samples_min(mut files: Vec<&FileEntry>) -> u64 {
    files.sort_by_key(|file| file.min_ts);
    let mut sum = 0;
    let mut largest = 0;
    let mut max_ts = TimestampMs::MIN;
    for file in files {
        if file.min_ts > max_ts {
            sum += std::mem::take(&mut largest);
        }
        largest = file.samples.max(largest);
        max_ts = file.max_ts.max(max_ts);
    }
    sum + largest
}

impl FileEntry {
    /// Returns whether the file contains only imported data, and so represents no block of the head.
    pub fn is_imported(&self) -> bool {
        is_imported(&self.key)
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
        let name = ProgressName { block: ulid, span: BlockSpan::new(-1, 33) };
        assert_eq!(name.encode(), format!("{ulid}TFVVVVVVVVVG000000011"));
        assert_eq!(ProgressName::decode(&name.encode()), Some(name));
        for suffix in ["", "E1", "X0123456789ABCDEF", "X0123456789ABCDEFE100"] {
            assert_eq!(ProgressName::decode(&format!("{ulid}{suffix}")), None);
        }
    }
}
