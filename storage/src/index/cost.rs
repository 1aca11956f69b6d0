//! Bounds the work of reads before they start, so that small ones need not move to another thread.
//!
//! One unit of cost is about the work of copying one series into a selection, or 0.1 µs. A cost of `None` means that
//! finding a bound would itself be slow, or that a pattern may take long for a single value.

use pharos_model::Matcher;

use super::Index;
use super::select::{FEW_SERIES, needs_engine};

/// Reads with more matchers than this get no bound.
pub(crate) const MATCHERS_MAX: usize = 16;
/// Each of these many bytes in a label set adds one unit of cost.
pub(crate) const BYTES_PER_UNIT: usize = 512;
/// The number of series that a set operation on postings handles for one unit.
const POSTINGS_PER_UNIT: usize = 64;
/// The number of label values that are listed for one unit.
const VALUES_PER_UNIT: usize = 4;
/// Longer postings are not intersected only to find a bound.
const INTERSECTED_SERIES_MAX: usize = 4096;

impl Index {
    /// Returns `false` if a quick look shows that the index lacks a label pair which the matchers require.
    pub(crate) fn may_match(&self, matchers: &[Matcher]) -> bool {
        matchers.iter().take(MATCHERS_MAX).all(|matcher| {
            matcher.single_value().is_none_or(|value| value.is_empty() || self.pairs.may_have(&matcher.name, value))
        })
    }

    /// Returns an upper bound of the number of matching series, from the two matchers with the shortest postings.
    pub(crate) fn series_bound(&self, matchers: &[Matcher]) -> Option<usize> {
        if matchers.len() > MATCHERS_MAX {
            return None;
        }
        let mut first = (self.len(), None);
        let mut second = (self.len(), None);
        for matcher in matchers {
            match self.listed_series(matcher).filter(|_| !matcher.matches_empty()) {
                Some(0) => return Some(0),
                Some(series) if series < first.0 => (first, second) = ((series, Some(matcher)), first),
                Some(series) if series < second.0 => second = (series, Some(matcher)),
                _ => {}
            }
        }
        // A metric and a namespace each have many series, but few in common.
        Some(match [first.1, second.1].map(|matcher| self.postings_of_value(matcher?)) {
            [Some(shorter), Some(longer)] if first.0 <= INTERSECTED_SERIES_MAX => shorter.common_len(longer) as usize,
            _ => first.0,
        })
    }

    /// Returns the cost of copying the matching series. It is 0 only if there are none.
    pub(crate) fn select_cost(&self, matchers: &[Matcher]) -> Option<usize> {
        let series = self.series_bound(matchers)?;
        self.cost(matchers, series, series)
    }

    /// Returns the cost of listing the label names of the matching series.
    pub(crate) fn label_names_cost(&self, matchers: &[Matcher]) -> Option<usize> {
        let series = self.series_bound(matchers)?;
        let names = if matchers.is_empty() { self.pairs.name_count() } else { series.min(self.pairs.len()) };
        self.cost(matchers, series, names)
    }

    /// Returns the cost of listing the values of a label among the matching series.
    pub(crate) fn label_values_cost(&self, name: &str, matchers: &[Matcher]) -> Option<usize> {
        let series = self.series_bound(matchers)?;
        let values = self.pairs.of_name(name).len();
        self.cost(matchers, series, if matchers.is_empty() { values / VALUES_PER_UNIT } else { series.min(values) })
    }

    /// Returns the cost of finding at most `series` series, and of then copying `items` series or strings.
    fn cost(&self, matchers: &[Matcher], series: usize, items: usize) -> Option<usize> {
        if series == 0 {
            return Some(0);
        }
        let of_matcher = |matcher: &Matcher| match matcher.single_value() {
            Some(_) => Some(series / POSTINGS_PER_UNIT),
            None if needs_engine(matcher) => None,
            None if series <= FEW_SERIES => Some(series),
            // Either each series is checked, or the postings of the matching values are joined.
            None => Some(series.min(self.pairs.of_name(&matcher.name).len() + self.len() / POSTINGS_PER_UNIT)),
        };
        let matching = matchers.iter().map(of_matcher).sum::<Option<usize>>()?;
        Some(1 + (matching + items) * (1 + self.labels_bytes_max / BYTES_PER_UNIT))
    }
}
