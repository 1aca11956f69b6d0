//! Tracks which exemplars a destination has not received yet. The store keeps the newest exemplars, and they are sent
//! along with samples of their series.

use std::collections::HashMap;

use pharos_model::{Exemplar, PartitionId, TimestampMs};
use twox_hash::XxHash3_64;

use crate::source::SeriesExemplars;

/// A new leader does not know which exemplars the previous leader sent. It assumes that an exemplar was sent if it is
/// at least this much older than the time up to which samples have been sent.
const AGE_MAX_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub(crate) struct Exemplars {
    /// The timestamp of the newest exemplar sent for each series, keyed by the hash of its labels. Only series that
    /// still have exemplars in the store are tracked.
    sent: HashMap<PartitionId, HashMap<u64, TimestampMs>>,
    partition: Option<PartitionId>,
    /// The unsent exemplars of the partition that is being read, keyed by series labels.
    waiting: HashMap<Vec<u8>, Vec<Exemplar>>,
}

impl Exemplars {
    /// Loads the unsent exemplars of a partition from `all`, its stored exemplars. The partition's samples have been
    /// sent up to `sent_ms`.
    pub(crate) fn begin(&mut self, partition: PartitionId, all: Vec<SeriesExemplars>, sent_ms: TimestampMs) {
        let before = self.sent.remove(&partition);
        let is_known = before.is_some();
        let before = before.unwrap_or_default();
        let mut sent = HashMap::new();
        self.waiting.clear();

        for SeriesExemplars { labels, mut exemplars } in all {
            let hash = XxHash3_64::oneshot(&labels);
            let newest_ms = match before.get(&hash) {
                Some(newest_ms) => *newest_ms,
                None if is_known => TimestampMs::MIN,
                None => sent_ms.saturating_sub(AGE_MAX_MS),
            };

            sent.insert(hash, newest_ms);
            exemplars.retain(|exemplar| exemplar.ts > newest_ms);
            if !exemplars.is_empty() {
                self.waiting.insert(labels, exemplars);
            }
        }

        self.sent.insert(partition, sent);
        self.partition = Some(partition);
    }

    /// Returns the unsent exemplars of a series and marks them as sent.
    pub(crate) fn take(&mut self, labels: &[u8]) -> impl Iterator<Item = Exemplar> + use<> {
        let taken = if self.waiting.is_empty() { None } else { self.waiting.remove(labels) };
        let taken = taken.unwrap_or_default();
        let sent = self.partition.and_then(|partition| self.sent.get_mut(&partition));
        if let (Some(newest), Some(sent)) = (taken.last(), sent) {
            sent.insert(XxHash3_64::oneshot(labels), newest.ts);
        }
        taken.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;

    #[test]
    fn each_exemplar_is_sent_once_while_a_node_leads() {
        let of = |labels: &str, times: &[i64]| {
            let exemplar = |ts: &i64| Exemplar { labels: LabelSet::empty(), value: 1.0, ts: *ts };
            SeriesExemplars { labels: labels.into(), exemplars: times.iter().map(exemplar).collect() }
        };
        let mut exemplars = Exemplars::default();
        let one = PartitionId(1);
        let other = PartitionId(2);
        let times = |exemplars: &mut Exemplars, labels: &str| {
            exemplars.take(labels.as_bytes()).map(|exemplar| exemplar.ts).collect::<Vec<_>>()
        };
        exemplars.begin(one, vec![of("a", &[1, 50_000, 70_000]), of("b", &[60_000])], 100_000);
        assert_eq!(times(&mut exemplars, "a"), [50_000, 70_000], "another leader has sent older ones");
        exemplars.begin(other, vec![of("a", &[99_000])], 100_000);
        assert_eq!(times(&mut exemplars, "a"), [99_000]);
        exemplars.begin(one, vec![of("a", &[70_000, 80_000]), of("b", &[60_000]), of("c", &[5])], 200_000);
        assert_eq!(times(&mut exemplars, "a"), [80_000]);
        assert_eq!(times(&mut exemplars, "b"), [60_000], "its series had no samples before");
        assert_eq!(times(&mut exemplars, "c"), [5], "a series that is new");
        assert!(times(&mut exemplars, "a").is_empty());
    }
}
