//! Compaction planning: decides which data files of a tenant to compact next. Uses no clock and no I/O.

use std::ops::Range;

use pharos_model::TimestampMs;

use super::rule::{LEVEL_BLOCKS, MergeRule};
use crate::datafile::FILE_SPAN_MS_MAX;
use crate::keys::is_late;
use crate::manifest::{FileEntry, logical_end, logical_files};

/// Maximum average number of samples per series at the last level: one week at a 15 s interval. A row holds all samples
/// of its series and must be decoded in full even to read one hour, so longer rows cost more than they save.
const SERIES_SAMPLES_MAX: u64 = 40_320;
/// Maximum total size of the inputs in bytes. This bounds the work that is lost if the leader stops during a
/// compaction.
const INPUT_BYTES_MAX: u64 = 4 << 30;
/// The number of files with ended series of one block that are merged before the block is sealed.
const ENDED_FILES_MERGED: usize = 8;

/// A run of adjacent files to compact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merge {
    /// The level of the output file.
    pub level: u8,
    /// The positions of the inputs in the file list of the manifest.
    pub files: Range<usize>,
}

impl Merge {
    /// Returns a merge of the files at `part` that raises no level.
    pub(super) fn at_own_level(files: &[FileEntry], part: Range<usize>) -> Self {
        Self { level: files[part.clone()].iter().map(|file| file.level).max().unwrap_or_default(), files: part }
    }
}

/// Returns the pending compactions, most urgent first: lower levels first, and within a level the newest files, which
/// most queries read.
///
/// A level merges the files in one of its windows once that window can receive no more samples. The head neither holds
/// nor accepts samples before `closed_until_ms`. Imported files need not wait for that, because they represent no block
/// of the head. A file is rewritten at most once per level. Files that overlap in time are compacted together or not at
/// all, so that the same file keeps precedence for a timestamp that several of them contain.
///
/// The manifest does not show how many series the files share, so memory is considered only when a job opens them.
pub fn merges(files: &[FileEntry], closed_until_ms: TimestampMs, rule: &MergeRule) -> Vec<Merge> {
    if logical_files(files).count() == files.len() {
        return logical_merges(files, closed_until_ms, rule);
    }
    let logical: Vec<_> = logical_files(files).map(FileEntry::from_shards).collect();
    let mut found = logical_merges(&logical, closed_until_ms, rule);
    for merge in &mut found {
        merge.files = logical_end(files, merge.files.start)..logical_end(files, merge.files.end);
    }
    found
}

/// Returns the merges of files among which there are no sibling shards.
fn logical_merges(files: &[FileEntry], closed_until_ms: TimestampMs, rule: &MergeRule) -> Vec<Merge> {
    let groups = overlapping(files, 1);
    let mut found: Vec<Merge> = Vec::new();
    for (level, width_ms) in (1..).zip(rule.widths_ms()) {
        let series_samples_max = if usize::from(level) < LEVEL_BLOCKS.len() { u64::MAX } else { SERIES_SAMPLES_MAX };

        let window_of = |group: &Range<usize>| {
            let files = &files[group.clone()];
            let end_ms = files.iter().map(|file| file.end_ms).max()?;
            let window = files[0].start_ms.div_euclid(width_ms);
            let is_within = (end_ms - 1).div_euclid(width_ms) == window;
            let is_closed = window.saturating_add(1).saturating_mul(width_ms) <= closed_until_ms
                || files.iter().all(|file| file.is_imported() && !file.has_ended_series());
            (is_within && is_closed && files.iter().all(|file| file.level < level)).then_some(window)
        };

        let mut of_level = Vec::new();
        for run in groups.chunk_by(|a, b| window_of(a).is_some() && window_of(a) == window_of(b)) {
            if window_of(&run[0]).is_some() {
                let parts: Vec<_> = split(files, run, rule, series_samples_max).collect();
                let whole = run[0].start..run[run.len() - 1].end;
                // Skip the lower levels if one merge can cover the whole run, as after an import or an upgrade.
                if parts.first() == Some(&whole) {
                    found.retain(|lower| !(whole.start <= lower.files.start && lower.files.end <= whole.end));
                }
                of_level.extend(parts.into_iter().map(|files| Merge { level, files }));
            }
        }
        found.extend(of_level.into_iter().rev());
    }

    found.extend(late_merges(files, closed_until_ms, rule));
    found.extend(ended_merges(files, rule));
    found.extend(crowded_merges(files, &groups, closed_until_ms, rule));
    found
}

/// Returns the merges that shrink groups of more overlapping files than one merge takes, such as the parts of an import.
fn crowded_merges(
    files: &[FileEntry],
    groups: &[Range<usize>],
    closed_until_ms: TimestampMs,
    rule: &MergeRule,
) -> Vec<Merge> {
    let is_closed = |file: &FileEntry| file.end_ms <= closed_until_ms || is_from_import(file);
    let crowded = groups.iter().filter(|group| group.len() > rule.limits.inputs_max);
    let parts = crowded.map(|group| group.start..group.start + rule.limits.inputs_max);
    let is_due = |part: &[FileEntry]| part.iter().all(is_closed) && fits(part, rule, u64::MAX);
    parts.filter(|part| is_due(&files[part.clone()])).map(|part| Merge::at_own_level(files, part)).collect()
}

/// Returns whether a file belongs to no block of the head, not even as its late samples or ended series.
pub(super) fn is_from_import(file: &FileEntry) -> bool {
    file.is_imported() && !is_late(&file.key)
}

/// Returns the merges that keep the files of ended series few while their block is still in the head.
fn ended_merges(files: &[FileEntry], rule: &MergeRule) -> Vec<Merge> {
    let is_due = |part: &[FileEntry]| {
        part.iter().all(|file| file.has_ended_series() && file.start_ms == part[0].start_ms)
            && fits(part, rule, u64::MAX)
    };
    let due = files.windows(ENDED_FILES_MERGED).enumerate().filter(|(_, part)| is_due(part));
    due.map(|(at, _)| Merge { level: 0, files: at..at + ENDED_FILES_MERGED }).collect()
}

/// Returns the merges that take late samples into the files of their time, whatever the level of those. A file of late
/// samples that is alone is rewritten too, which gives it its downsampled files.
fn late_merges(files: &[FileEntry], closed_until_ms: TimestampMs, rule: &MergeRule) -> Vec<Merge> {
    let of_group = |group: Range<usize>| {
        let late = group.clone().find(|at| is_late(&files[*at].key))?;
        let is_possible = |part: &Range<usize>| {
            let part = &files[part.clone()];
            fits(part, rule, u64::MAX) && part.iter().all(|file| file.end_ms <= closed_until_ms)
        };
        // If the group is too large, the merge takes as many adjacent files as it can, preferring the earlier ones.
        let start = (group.start..=late).find(|start| is_possible(&(*start..late + 1)))?;
        let part = (late + 1..=group.end).map(|end| start..end).take_while(is_possible).last()?;
        Some(Merge::at_own_level(files, part))
    };
    overlapping(files, rule.block_ms).into_iter().rev().filter_map(of_group).collect()
}

/// Groups files whose spans overlap, directly or transitively, and returns the groups as index ranges. Most groups have
/// one file. Spans are first widened to multiples of `unit_ms`.
fn overlapping(files: &[FileEntry], unit_ms: i64) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut end_ms = TimestampMs::MIN;
    for (at, file) in files.iter().enumerate() {
        match groups.last_mut() {
            Some(last) if file.start_ms.saturating_sub(file.start_ms.rem_euclid(unit_ms)) < end_ms => last.end = at + 1,
            _ => groups.push(at..at + 1),
        }
        end_ms = end_ms.max(file.end_ms);
    }
    groups
}

/// Splits adjacent groups into parts that fit the limits of one compaction. Omits parts that have only one file.
fn split<'a>(
    files: &'a [FileEntry],
    groups: &'a [Range<usize>],
    rule: &'a MergeRule,
    series_samples_max: u64,
) -> impl Iterator<Item = Range<usize>> + 'a {
    let fits = move |part: &Range<usize>| fits(&files[part.clone()], rule, series_samples_max);
    let mut parts: Vec<Range<usize>> = Vec::new();
    for group in groups {
        let joined = parts.last().map(|part| part.start..group.end).filter(fits);
        match (parts.last_mut(), joined) {
            (Some(part), Some(joined)) => *part = joined,
            _ => parts.push(group.clone()),
        }
    }
    parts.into_iter().filter(move |part| part.len() > 1 && fits(part))
}

/// Returns whether the files are within the limits of one compaction.
pub(super) fn fits(files: &[FileEntry], rule: &MergeRule, series_samples_max: u64) -> bool {
    let sum = |of: fn(&FileEntry) -> u64| files.iter().map(of).sum::<u64>();
    let series = files.iter().map(|file| file.rows).max().unwrap_or_default();
    let times = files.iter().map(|file| file.min_ts).min().zip(files.iter().map(|file| file.max_ts).max());
    files.len() <= rule.limits.inputs_max
        && times.is_some_and(|(min_ts, max_ts)| max_ts.saturating_sub(min_ts) <= FILE_SPAN_MS_MAX)
        && sum(|file| file.samples) <= series.saturating_mul(series_samples_max)
        && sum(|file| file.bytes) <= INPUT_BYTES_MAX.min(rule.bytes_max).min(rule.space_bytes_max)
}

#[cfg(test)]
mod tests {
    use pharos_model::BlockSpan;

    use super::*;
    use crate::manifest::data_key;
    use crate::test_node::{PARTITION, owner, tenant};

    const RULE: MergeRule = MergeRule::for_blocks(1);

    /// Parses files written as `START-END/LEVEL`, in blocks, optionally followed by a size in bytes.
    fn files(text: &str) -> Vec<FileEntry> {
        let number = |text: &str| text.parse::<i64>().unwrap();
        let file = |text: &str| {
            let (span, level) = text.split_once('/').unwrap();
            let (level, bytes) = level.split_once(':').unwrap_or((level, "1"));
            let (start_ms, end_ms) = span.split_once('-').map(|(start, end)| (number(start), number(end))).unwrap();
            let level = number(level) as u8;
            FileEntry {
                key: data_key(&tenant(), PARTITION, BlockSpan::new(start_ms, end_ms), level, owner(1)),
                start_ms,
                end_ms,
                min_ts: start_ms,
                max_ts: end_ms - 1,
                level,
                rows: 1,
                samples: 1,
                bytes: number(bytes) as u64,
                index_bytes: 1,
                crc: 0,
                owner: owner(1),
                read_at_version: 0,
                resolution_ms: 0,
            }
        };
        text.split_whitespace().map(file).collect()
    }

    fn blocks(of: Range<i64>) -> String {
        of.map(|at| format!("{at}-{}/0 ", at + 1)).collect()
    }

    /// Checks the planned merges, written as `FIRST..LAST/LEVEL` with positions in the list.
    fn check(list: &str, closed_until: i64, rule: &MergeRule, expected: &str) {
        let text = |merge: Merge| format!("{}..{}/{}", merge.files.start, merge.files.end, merge.level);
        let found: Vec<_> = merges(&files(list), closed_until, rule).into_iter().map(text).collect();
        assert_eq!(found.join(" "), expected, "{list}");
    }

    #[test]
    fn a_window_is_joined_once_nothing_can_come_into_it() {
        let day = blocks(0..12);
        check(&day, 11, &RULE, "");
        check(&day, 12, &RULE, "0..12/1");
        check(&blocks(0..40), 30, &RULE, "12..24/1 0..12/1");
        check("2-3/0 7-8/0", 12, &RULE, "0..2/1");
        check("2-3/0 12-13/0", 24, &RULE, "");
    }

    #[test]
    fn each_level_merges_the_files_of_lower_levels() {
        let days: String = (0..7).map(|day| format!("{}-{}/1 ", day * 12, day * 12 + 12)).collect();
        check(&days, 84, &RULE, "0..7/2");
        check("0-84/2 84-168/2 168-252/2 252-336/2", 336, &RULE, "0..4/3");
        check("0-336/3 336-672/3", 672, &RULE, "");
        check(&format!("0-12/1 {}", blocks(12..24)), 84, &RULE, "0..13/2");
        check(&blocks(0..48), 84, &RULE, "36..48/1 24..36/1 12..24/1 0..12/1 32..48/2 0..32/2");
    }

    #[test]
    fn files_are_as_long_as_retention_allows() {
        let days: String = (0..7).map(|day| format!("{}-{}/1 ", day * 12, day * 12 + 12)).collect();
        check(&days, 84, &MergeRule { span_ms_max: 83, ..RULE }, "");
        check(&blocks(0..12), 84, &MergeRule { span_ms_max: 11, ..RULE }, "");
        let hours = MergeRule { block_ms: 3_600_000, ..RULE };
        check("0-1/0 1-2/0", i64::MAX, &hours, "0..2/3");
        check("0-1/0 1-2/0", i64::MAX, &MergeRule { block_ms: i64::MAX / 4, ..RULE }, "");
    }

    #[test]
    fn a_short_retention_can_shorten_the_first_level() {
        let rule = |span_ms_max| MergeRule { span_ms_max, shortens_first_level: true, ..RULE };
        check(&blocks(0..12), 12, &rule(12), "0..12/1");
        check(&blocks(0..12), 12, &rule(11), "6..12/1 0..6/1");
        check(&blocks(0..12), 12, &rule(1), "");
    }

    #[test]
    fn files_with_any_number_of_series_are_planned() {
        let mut day = files(&blocks(0..12));
        day.iter_mut().for_each(|file| file.rows = 10_000_000);
        assert_eq!(merges(&day, 12, &RULE), [Merge { level: 1, files: 0..12 }]);
    }

    #[test]
    fn more_overlapping_files_than_one_merge_takes_are_merged_in_steps() {
        check(&"0-1/0 ".repeat(33), 12, &RULE, "0..32/0");
        check(&"0-1/0 ".repeat(33), 0, &RULE, "");
    }

    #[test]
    fn oversized_groups_are_merged_in_parts_or_not_at_all() {
        let rule = MergeRule { bytes_max: 10, ..RULE };
        check("0-1/0:4 1-2/0:4 2-3/0:4 3-4/0:4 4-5/0:4", 12, &rule, "2..4/1 0..2/1");
        check("0-1/0:6 1-2/0:6 2-3/0:3", 12, &rule, "1..3/1");
        check("0-1/0:11 1-2/0:11", 12, &rule, "");
        let fifths: String = (0..60).map(|at| format!("{}-{}/0 ", at * 2, at * 2 + 2)).collect();
        check(&fifths, 120, &MergeRule { block_ms: 10, ..RULE }, "32..60/1 0..32/1");
    }

    #[test]
    fn weeks_are_joined_where_series_have_few_samples() {
        let joined = |samples: u64| -> Vec<(usize, usize)> {
            let mut weeks = files("0-84/2 84-168/2 168-252/2 252-336/2");
            weeks.iter_mut().for_each(|week| (week.rows, week.samples) = (10, 10 * samples));
            merges(&weeks, 336, &RULE).into_iter().map(|merge| (merge.files.start, merge.files.end)).collect()
        };
        // These are scrape intervals of 60, 30 and 15 s.
        assert_eq!([joined(10_080), joined(20_160), joined(40_320)], [vec![(0, 4)], vec![(2, 4), (0, 2)], vec![]]);
    }

    #[test]
    fn late_files_are_merged_into_the_files_of_their_block() {
        // The files at the positions `late` have late samples. A block is 10 wide, and the levels are not in use.
        let planned = |list: &str, late: &[usize], closed_until_ms| -> Vec<(Range<usize>, u8)> {
            let mut files = files(list);
            for &at in late {
                files[at].key = crate::keys::late_key(&tenant(), PARTITION, files[at].span(), "0", owner(1), 1);
            }
            let rule = MergeRule { block_ms: 10, span_ms_max: 0, bytes_max: 10, ..RULE };
            merges(&files, closed_until_ms, &rule).into_iter().map(|merge| (merge.files, merge.level)).collect()
        };
        assert_eq!(planned("0-120/1 9-10/0 49-50/0 120-130/0", &[1, 2], 130), [(0..3, 1)]);
        assert_eq!(planned("0-10/0 9-10/0 13-14/0 19-20/0 29-30/0", &[1, 3, 4], 30), [(4..5, 0), (2..4, 0), (0..2, 0)]);
        assert_eq!(planned("0-10/0 9-10/0", &[1], 9), [], "the head still has the block");
        assert_eq!(planned("0-120/1:9 9-10/0 9-10/0", &[1, 2], 130), [(0..2, 1)]);
        assert_eq!(planned("0-120/1:10 9-10/0 9-10/0", &[1, 2], 130), [(1..3, 0)]);
    }

    #[test]
    fn files_of_the_same_time_are_joined_together_or_not_at_all() {
        check("0-2/0 1-2/0 3-4/0", 12, &RULE, "0..3/1");
        check("0-1/0 1-2/0 11-13/0 12-14/0 14-15/0 15-16/0", 24, &RULE, "4..6/1 0..2/1");
        check("0-12/1 0-1/0 1-2/0", 12, &RULE, "");
        check("0-12/1 0-1/0 1-2/0", 84, &RULE, "0..3/2");
    }
}
