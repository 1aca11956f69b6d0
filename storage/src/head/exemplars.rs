//! A ring buffer of the newest exemplars of a tenant.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use pharos_model::{Exemplar, LabelSet, Matcher, TimeRange, TimestampMs};
use roaring::RoaringBitmap;

use super::Head;
use super::refs::SeriesRefTable;
use crate::index::{RegexMatches, Slot, Undecided};
use crate::record::{SeriesExemplar, SeriesRef};

/// Maximum combined length of the label names and values of an exemplar, in characters, as in Prometheus.
const EXEMPLAR_LABEL_CHARS_MAX: usize = 128;

/// Exemplars of one series, ascending by time.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplars {
    pub labels: LabelSet,
    pub exemplars: Vec<Exemplar>,
}

/// What happens to an exemplar that is not newer than the last one of its series.
#[derive(Clone, Copy, Debug)]
pub(super) enum LateExemplars {
    Rejected,
    /// It is stored if it has the time of the last one, or is at least as new as this time.
    From(TimestampMs),
}

#[derive(Debug)]
pub(crate) struct ExemplarRing {
    max: usize,
    /// The exemplars in order of arrival.
    ring: VecDeque<(SeriesRef, Exemplar)>,
    /// Number of evicted exemplars. `ring[i]` has the sequence number `evicted + i`.
    evicted: u64,
    /// The sequence number of the exemplar that arrived last for each series that has one.
    newest: HashMap<SeriesRef, u64>,
    /// The [`fingerprint`] of each exemplar, to recognize those that a sender repeats.
    fingerprints: HashSet<u64>,
}

impl ExemplarRing {
    pub(super) fn new(max: usize) -> Self {
        Self { max, ring: VecDeque::new(), evicted: 0, newest: HashMap::new(), fingerprints: HashSet::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.ring.len()
    }

    /// Returns the time of the oldest exemplar if the ring is full, so that earlier ones may have been replaced.
    pub(crate) fn complete_since_ms(&self) -> Option<TimestampMs> {
        self.ring.front().filter(|_| self.ring.len() == self.max).map(|(_, oldest)| oldest.ts)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(SeriesRef, Exemplar)> {
        self.ring.iter()
    }

    /// Adds an exemplar, unless its labels are too long or it is late or already stored.
    pub(super) fn push(&mut self, series: SeriesRef, exemplar: &Exemplar, late: LateExemplars) -> bool {
        let chars: usize = exemplar.labels.iter().map(|l| l.name.chars().count() + l.value.chars().count()).sum();
        let newest = self.newest.get(&series).map(|number| &self.ring[(number - self.evicted) as usize].1);
        let is_acceptable = match late {
            LateExemplars::Rejected => newest.is_none_or(|newest| newest.ts < exemplar.ts),
            LateExemplars::From(from_ms) => {
                newest.is_none_or(|newest| newest.ts.min(from_ms) <= exemplar.ts)
                    && !self.fingerprints.contains(&fingerprint(series, exemplar))
            }
        };
        if self.max == 0 || chars > EXEMPLAR_LABEL_CHARS_MAX || !is_acceptable {
            return false;
        }
        self.restore(series, exemplar.clone());
        true
    }

    /// Adds a previously accepted exemplar without validating it.
    pub(super) fn restore(&mut self, series: SeriesRef, exemplar: Exemplar) {
        if self.max == 0 {
            return;
        }
        if self.ring.len() == self.max {
            self.evict();
        }
        self.newest.insert(series, self.evicted + self.ring.len() as u64);
        self.fingerprints.insert(fingerprint(series, &exemplar));
        self.ring.push_back((series, exemplar));
    }

    fn evict(&mut self) {
        if let Some((series, exemplar)) = self.ring.pop_front() {
            self.fingerprints.remove(&fingerprint(series, &exemplar));
            if self.newest.get(&series) == Some(&self.evicted) {
                self.newest.remove(&series);
            }
            self.evicted += 1;
        }
    }

    /// Keeps only the exemplars of series for which `is_live` returns true.
    pub(super) fn retain(&mut self, is_live: impl Fn(SeriesRef) -> bool) {
        if self.newest.keys().all(|&series| is_live(series)) {
            return;
        }
        let kept: Vec<_> = self.ring.drain(..).filter(|(series, _)| is_live(*series)).collect();
        self.newest.clear();
        self.fingerprints.clear();
        self.evicted = 0;
        for (series, exemplar) in kept {
            self.restore(series, exemplar);
        }
    }
}

fn fingerprint(series: SeriesRef, exemplar: &Exemplar) -> u64 {
    let mut hasher = DefaultHasher::new();
    (series, exemplar.ts, exemplar.value.to_bits(), exemplar.labels.as_bytes()).hash(&mut hasher);
    hasher.finish()
}

impl Head {
    /// Stores an exemplar if its series is in the head. Returns whether it was stored.
    pub(super) fn append_exemplar(&mut self, exemplar: &SeriesExemplar, late: LateExemplars) -> bool {
        let Some(slot) = self.index.find(exemplar.series.as_bytes()) else { return false };
        let is_stored = self.exemplars.push(self.series_at(slot), &exemplar.exemplar, late);
        if is_stored {
            let newest_ms = self.series[slot.0 as usize].chunk.newest_ts();
            self.watermark.note_exemplar(exemplar, newest_ms);
        }
        is_stored
    }

    /// Returns the exemplars in `range` of the series that satisfy any of the matcher sets, ordered by labels.
    pub(crate) fn select_exemplars(
        &self,
        matcher_sets: &[Vec<Matcher>],
        range: TimeRange,
        refs: &SeriesRefTable,
        regex_matches: &RegexMatches,
    ) -> Result<Vec<SeriesExemplars>, Undecided> {
        let mut slots = RoaringBitmap::new();
        for matchers in matcher_sets {
            slots |= self.index.select_by(matchers, regex_matches)?;
        }

        let mut found: HashMap<Slot, Vec<Exemplar>> = HashMap::new();
        for (series, exemplar) in self.exemplars.iter().filter(|(_, exemplar)| range.contains(exemplar.ts)) {
            if let Some(slot) = refs.resolve(self.head_number, *series).filter(|slot| slots.contains(slot.0)) {
                found.entry(slot).or_default().push(exemplar.clone());
            }
        }
        found.values_mut().for_each(|exemplars| exemplars.sort_by_key(|exemplar| exemplar.ts));

        let labels = |slot| {
            let mut bytes = Vec::new();
            self.index.copy_labels(slot, &mut bytes);
            LabelSet::from_canonical_trusted(&bytes)
        };
        let mut found: Vec<_> =
            found.into_iter().map(|(slot, exemplars)| SeriesExemplars { labels: labels(slot), exemplars }).collect();
        found.sort_by(|a, b| a.labels.cmp(&b.labels));
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::LateExemplars::Rejected;
    use super::*;

    fn exemplar(ts: i64) -> Exemplar {
        Exemplar { labels: LabelSet::from_pairs([("trace_id", ts.to_string())]), value: 1.0, ts }
    }

    fn times(ring: &ExemplarRing) -> Vec<(u32, i64)> {
        ring.iter().map(|(series, exemplar)| (series.0, exemplar.ts)).collect()
    }

    #[test]
    fn keeps_the_newest_and_refuses_older_ones_of_a_series() {
        let mut ring = ExemplarRing::new(3);
        for (series, ts, kept) in [
            (1, 5, true),
            (1, 5, false),
            (1, 4, false),
            (2, 4, true),
            (1, 6, true),
            (1, 7, true),
            (2, 3, false),
            (2, 9, true),
        ] {
            assert_eq!(ring.push(SeriesRef(series), &exemplar(ts), Rejected), kept, "{series} at {ts}");
        }
        assert_eq!(times(&ring), [(1, 6), (1, 7), (2, 9)]);
        ring.retain(|series| series != SeriesRef(1));
        assert_eq!(times(&ring), [(2, 9)]);
        assert!(ring.push(SeriesRef(1), &exemplar(1), Rejected), "a removed series starts again");
        assert!(!ring.push(SeriesRef(2), &exemplar(9), Rejected));
    }

    #[test]
    fn late_and_simultaneous_exemplars_are_stored_once() {
        let mut ring = ExemplarRing::new(9);
        let mut push = |exemplar: Exemplar, from_ms| ring.push(SeriesRef(1), &exemplar, LateExemplars::From(from_ms));
        assert!(push(exemplar(10), i64::MAX));
        assert!(push(Exemplar { value: 2.0, ..exemplar(10) }, i64::MAX), "it has the same millisecond");
        assert!(!push(exemplar(7), i64::MAX) && !push(exemplar(7), 8), "it is outside the window");
        assert!(push(exemplar(7), 7));
        assert!(!push(exemplar(10), 7) && !push(exemplar(7), 7), "a retry adds nothing");
        assert_eq!(times(&ring), [(1, 10), (1, 10), (1, 7)]);
    }

    #[test]
    fn long_labels_are_refused() {
        let mut ring = ExemplarRing::new(3);
        let labels = LabelSet::from_pairs([("a", "ä".repeat(128))]);
        assert!(!ring.push(SeriesRef(1), &Exemplar { labels, value: 1.0, ts: 1 }, Rejected));
        let labels = LabelSet::from_pairs([("a", "ä".repeat(127))]);
        assert!(ring.push(SeriesRef(1), &Exemplar { labels, value: 1.0, ts: 1 }, Rejected));
    }
}
