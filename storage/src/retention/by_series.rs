//! Per-series retention rules of a tenant, and the share of a data file that each rule covers.

use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::selector::{implies, may_overlap};
use pharos_model::{LabelSet, Matcher, TimestampMs};
use roaring::RoaringBitmap;

use super::unreplaced::retained_resolutions;
use crate::datafile::Index;
use crate::downsample::RESOLUTIONS_MS;
use crate::inspect::Usage;
use crate::manifest::{FileEntry, Manifest};

/// The retention rules for the series of one tenant.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeriesRetention {
    /// The selector rules. If several match a series, the longest retention applies.
    pub selectors: Vec<SelectorRetention>,
    /// The retention of series that match no selector. `None` means forever.
    pub default_ms: Option<i64>,
}

/// The retention of the series that satisfy all matchers.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectorRetention {
    pub matchers: Vec<Matcher>,
    /// `None` means forever.
    pub keep_ms: Option<i64>,
}

/// Returns the longer of two retention times, where `None` means forever.
pub fn longer(one_ms: Option<i64>, other_ms: Option<i64>) -> Option<i64> {
    Some(one_ms?.max(other_ms?))
}

impl SeriesRetention {
    /// Returns the retention of a rule. Rules are numbered in selector order, followed by the default.
    pub fn keep_ms(&self, rule: usize) -> Option<i64> {
        self.selectors.get(rule).map_or(self.default_ms, |selector| selector.keep_ms)
    }

    /// Returns the number of the rule that applies to a series.
    pub fn rule_of(&self, labels: &LabelSet) -> usize {
        let chosen = self.selectors.iter().enumerate().filter(|(_, selector)| all_match(&selector.matchers, labels));
        // Forever is the longest retention. On a tie, the first selector wins.
        let longest = chosen.rev().max_by_key(|(_, selector)| selector.keep_ms.unwrap_or(i64::MAX));
        longest.map_or(self.selectors.len(), |(rule, _)| rule)
    }

    /// Returns the longest retention of any rule, or `None` if that is forever.
    pub fn longest_ms(&self) -> Option<i64> {
        let keeps = (0..=self.selectors.len()).map(|rule| self.keep_ms(rule));
        keeps.max_by_key(|keep_ms| keep_ms.unwrap_or(i64::MAX)).flatten()
    }

    /// Returns the shortest retention of any rule, or `None` if that is forever.
    pub fn shortest_ms(&self) -> Option<i64> {
        (0..=self.selectors.len()).filter_map(|rule| self.keep_ms(rule)).min()
    }

    /// Returns for how long all series of a selector are certain to be kept, or `None` if that is forever.
    pub fn shortest_for_ms(&self, selector: &[Matcher]) -> Option<i64> {
        let covers = |rule: &&SelectorRetention| rule.matchers.iter().all(|matcher| implies(selector, matcher));
        // A series that matches further rules is kept no shorter, and the default does not apply to it.
        if let Some(keep_ms) = self.selectors.iter().filter(covers).map(|rule| rule.keep_ms).reduce(longer) {
            return keep_ms;
        }

        let overlapping = self.selectors.iter().filter(|rule| may_overlap(&rule.matchers, selector));
        overlapping.filter_map(|rule| rule.keep_ms).chain(self.default_ms).min()
    }

    /// Returns rules that keep each series at least as long as either of the two does. Where different selectors
    /// overlap, they may keep it longer.
    #[must_use]
    pub fn or_longer(&self, other: &Self) -> Self {
        let lengthened = |selector: &SelectorRetention, by: &Self| {
            let same = by.selectors.iter().filter(|it| it.matchers == selector.matchers).map(|it| it.keep_ms);
            let keep_ms = longer(selector.keep_ms, same.reduce(longer).unwrap_or(by.default_ms));
            SelectorRetention { matchers: selector.matchers.clone(), keep_ms }
        };
        let keeps_more = |selector: &&SelectorRetention| {
            self.selectors.iter().all(|own| own.matchers != selector.matchers)
                && longer(selector.keep_ms, self.shortest_ms()) != self.shortest_ms()
        };
        let own = self.selectors.iter().map(|selector| lengthened(selector, other));
        let others = other.selectors.iter().filter(keeps_more).map(|selector| lengthened(selector, self));
        Self { selectors: own.chain(others).collect(), default_ms: longer(self.default_ms, other.default_ms) }
    }

    fn is_out(&self, rule: usize, last_ms: TimestampMs, newest_ms: TimestampMs) -> bool {
        self.keep_ms(rule).is_some_and(|keep_ms| newest_ms.saturating_sub(last_ms) >= keep_ms)
    }

    /// Returns the share of a data file that each rule covers, indexed by rule. CPU time is proportional to the number
    /// of rows.
    pub(crate) fn shares(&self, index: &Index, file_bytes: u64) -> Vec<Usage> {
        let mut shares = vec![Usage::default(); self.selectors.len() + 1];
        for ((row, labels), bytes) in rows(index).zip(index.row_bytes(file_bytes)) {
            shares[self.rule_of(&labels)] += Usage { series: 1, samples: u64::from(index.row_samples(row)), bytes };
        }
        shares
    }
}

fn rows(index: &Index) -> impl Iterator<Item = (u32, LabelSet)> {
    let mut bytes = Vec::new();
    (0..index.len() as u32).map(move |row| {
        index.label_bytes(row, &mut bytes);
        (row, LabelSet::from_canonical_trusted(&bytes))
    })
}

/// A tenant's retention rules, evaluated at one reference time.
#[derive(Clone, Debug)]
pub struct SeriesCutoff {
    pub rules: Arc<SeriesRetention>,
    /// The reference time from which age is measured.
    pub newest_ms: TimestampMs,
    /// See [`Keep::downsampled_ms`](super::Keep::downsampled_ms).
    pub downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
    /// See [`Keep::downsamples`](super::Keep::downsamples).
    pub downsamples: bool,
}

impl SeriesCutoff {
    /// Returns whether the series of a rule have expired in a file that ends at `end_ms`.
    pub fn is_out(&self, rule: usize, end_ms: TimestampMs) -> bool {
        self.rules.is_out(rule, end_ms, self.newest_ms)
    }

    /// Returns whether a raw file has or will get a downsampled file that is within the retention of its resolution.
    ///
    /// Expired series must then stay in the raw file. A rewrite replaces the downsampled files too, and they always
    /// have the same series as their raw file.
    pub(crate) fn protects(&self, manifest: &Manifest, file: &FileEntry) -> bool {
        let has_copy = |resolution_ms: i64| {
            manifest.downsampled.iter().any(|copy| copy.resolution_ms == resolution_ms && copy.is_copy_of(file))
        };
        let mut retained = retained_resolutions(file, self.downsampled_ms, self.newest_ms);
        retained.any(|resolution_ms| self.downsamples || has_copy(resolution_ms))
    }

    /// Returns the expired part of a file that ends at `end_ms`, given its per-rule `shares`.
    pub(super) fn out_of(&self, shares: &[Usage], end_ms: TimestampMs) -> Usage {
        let mut out = Usage::default();
        let rules = shares.iter().enumerate().filter(|(rule, _)| self.is_out(*rule, end_ms));
        rules.for_each(|(_, share)| out += *share);
        out
    }

    /// Returns the rows whose samples have all expired, and their total number of samples. CPU time is proportional to
    /// the number of rows.
    pub(crate) fn expired_rows(&self, index: &Index) -> (RoaringBitmap, u64) {
        let is_out = |(row, labels): &(u32, LabelSet)| {
            self.rules.is_out(self.rules.rule_of(labels), index.row_range(*row).end_ms, self.newest_ms)
        };
        let out: RoaringBitmap = rows(index).filter(is_out).map(|(row, _)| row).collect();
        let samples = out.iter().map(|row| u64::from(index.row_samples(row))).sum();
        (out, samples)
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::MatchOp;

    use super::*;

    fn selector(job: &str, keep_ms: Option<i64>) -> SelectorRetention {
        SelectorRetention { matchers: vec![Matcher::new(MatchOp::Regex, "job", job).unwrap()], keep_ms }
    }

    #[test]
    fn the_longest_that_chooses_a_series_holds_and_the_default_for_the_rest() {
        let selectors = vec![selector("a|b", Some(10)), selector("b|c", Some(20)), selector("c", None)];
        let rules = SeriesRetention { selectors, default_ms: Some(15) };
        let keep = |job| rules.keep_ms(rules.rule_of(&LabelSet::from_pairs([("job", job)])));
        assert_eq!([keep("a"), keep("b"), keep("c"), keep("d")], [Some(10), Some(20), None, Some(15)]);
    }

    #[test]
    fn a_selector_has_the_shortest_retention_that_any_of_its_series_may_have() {
        let selectors = vec![selector("a|b", Some(10)), selector("b|c", Some(20)), selector("d", None)];
        let rules = SeriesRetention { selectors, default_ms: Some(15) };
        let keep = |job| rules.shortest_for_ms(&selector(job, None).matchers);
        assert_eq!(
            ["a", "b", "d", "e", "c|e", ".+"].map(keep),
            [Some(10), Some(20), None, Some(15), Some(15), Some(10)]
        );
    }

    #[test]
    fn combined_rules_keep_every_series_at_least_as_long_as_each() {
        let keeps = [Some(1), Some(2), Some(3), None];
        let mut all = Vec::new();
        for jobs in [&[][..], &["a|b"], &["b|c"], &["a|b", "b|c"]] {
            for code in 0..keeps.len().pow(jobs.len() as u32 + 1) {
                let keep = |at: usize| keeps[code / keeps.len().pow(at as u32) % keeps.len()];
                let selectors = jobs.iter().enumerate().map(|(at, job)| selector(job, keep(at + 1))).collect();
                all.push(SeriesRetention { selectors, default_ms: keep(0) });
            }
        }
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let both = one.or_longer(other);
            assert!(one != other || both == *one);
            for job in ["a", "b", "c", "d"] {
                let keep =
                    |rules: &SeriesRetention| rules.keep_ms(rules.rule_of(&LabelSet::from_pairs([("job", job)])));
                assert_eq!(longer(keep(&both), longer(keep(one), keep(other))), keep(&both), "{job} {one:?} {other:?}");
            }
        }
    }

    #[test]
    fn a_share_is_out_once_its_file_is_as_old_as_its_rule_says() {
        let rules = Arc::new(SeriesRetention { selectors: vec![selector("a", Some(10))], default_ms: Some(20) });
        let shares = [3, 4].map(|bytes| Usage { series: 1, samples: bytes, bytes });
        let out = |newest_ms| {
            SeriesCutoff { rules: rules.clone(), newest_ms, downsampled_ms: Default::default(), downsamples: false }
                .out_of(&shares, 100)
                .bytes
        };
        assert_eq!([out(109), out(110), out(119), out(120)], [0, 3, 3, 7]);
    }
}
