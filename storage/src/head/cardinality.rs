//! Counts the series of a head by label, without copying their label sets.

use pharos_model::labels::{Label, iter_canonical};

use super::Head;
use crate::index::{RegexMatches, Slot, Undecided};
use crate::read::SelectRequest;

/// The number of selected series, in total and for each of their labels.
#[derive(Clone, Debug, Default)]
pub struct SeriesCounts {
    pub series: u64,
    /// The encoded labels, one for each entry of `counts`.
    labels: Vec<u8>,
    counts: Vec<u32>,
}

impl SeriesCounts {
    /// Returns each label once, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (Label<'_>, u64)> {
        iter_canonical(&self.labels).zip(self.counts.iter().copied().map(u64::from))
    }
}

impl Head {
    /// Counts the matching series whose newest sample is not before the range. `names` limits the labels.
    pub(crate) fn count_by_label(
        &self,
        request: &SelectRequest,
        names: Option<&[String]>,
        regex_matches: &RegexMatches,
    ) -> Result<SeriesCounts, Undecided> {
        let slots = self.index.select_by(&request.matchers, regex_matches)?;

        let mut counted = SeriesCounts::default();
        let mut by_pair = vec![0u32; self.index.pair_limit()];
        for slot in slots.iter().filter(|slot| self.series[*slot as usize].chunk.newest_ts() >= request.range.start_ms)
        {
            counted.series += 1;
            self.index.pair_numbers(Slot(slot)).iter().for_each(|pair| by_pair[*pair as usize] += 1);
        }

        let is_wanted = |label: Label<'_>| names.is_none_or(|names| names.iter().any(|name| name == label.name));
        for (pair, count) in by_pair.into_iter().enumerate().filter(|(_, count)| *count > 0) {
            let piece = self.index.piece(pair as u32);
            if iter_canonical(piece).any(is_wanted) {
                counted.labels.extend_from_slice(piece);
                counted.counts.push(count);
            }
        }
        Ok(counted)
    }
}
