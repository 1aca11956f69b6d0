//! What queries must and may return: the acknowledged samples, less what `docs/promises.md` allows to be lost.

mod hourly;
mod replaced;

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::TimestampMs;

pub(crate) use self::hourly::{HOUR_MS, Totals, hour_end_ms};
use self::replaced::Replaced;
use crate::plan::{Sender, TENANTS};

/// Maximum number of differences that a failed comparison lists.
const LISTED_MAX: usize = 4;

/// Identifies a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub sender: Sender,
    pub instance: u8,
    pub ts: TimestampMs,
}

#[derive(Clone, Copy, Debug, Default)]
struct Expected {
    /// A sample that is written again after its deletion gets a new value, so that the old one cannot pass for it.
    value: u64,
    is_required: bool,
    is_shipped: bool,
    /// Whether a write without a response may still store the sample, even after a deletion.
    is_in_flight: bool,
    /// Whether the raw sample may have expired, so that only downsampled data has to represent it.
    is_past_raw: bool,
    /// A deletion removes whole windows from downsampled data, and so may have taken this sample with it.
    shares_hour_with_deletion: bool,
    replaced: Option<Replaced>,
}

impl Expected {
    fn is_required_raw(&self) -> bool {
        self.is_required && !self.is_past_raw
    }
}

/// The samples that may exist. No query may return any other.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model(BTreeMap<Key, Expected>);

impl Model {
    /// Records that a sample is about to be sent, and returns its value. That is `new_value` unless it may exist.
    pub(crate) fn send(&mut self, key: Key, new_value: u64) -> u64 {
        let unknown = Expected { value: new_value, ..Expected::default() };
        self.0.entry(key).or_insert(unknown).value
    }

    pub(crate) fn acknowledge(&mut self, key: Key) {
        self.0.entry(key).and_modify(|expected| {
            expected.is_past_raw &= expected.is_required;
            expected.is_required = true;
        });
    }

    pub(crate) fn leave_in_flight(&mut self, key: Key) {
        self.0.entry(key).and_modify(|expected| expected.is_in_flight = true);
    }

    pub(crate) fn delete(&mut self, is_deleted: impl Fn(&Key) -> bool) {
        self.allow_loss(&is_deleted);
        self.0.retain(|key, expected| !is_deleted(key) || expected.is_in_flight);
    }

    pub(crate) fn allow_loss(&mut self, may_be_lost: impl Fn(&Key) -> bool) {
        for (_, expected) in self.0.iter_mut().filter(|(key, _)| may_be_lost(key)) {
            (expected.is_required, expected.is_shipped) = (false, false);
        }
    }

    pub(crate) fn requires_any_before(&self, end_ms: TimestampMs) -> bool {
        self.0.iter().any(|(key, expected)| key.ts < end_ms && expected.is_required_raw())
    }

    pub(crate) fn newest_required_ms(&self, tenant: usize) -> Option<TimestampMs> {
        let required =
            self.0.iter().filter(|(key, expected)| key.sender.tenant == tenant && expected.is_required_raw());
        required.map(|(key, _)| key.ts).max()
    }

    /// Records that every acknowledged sample is in the object store.
    pub(crate) fn mark_shipped(&mut self) {
        self.0.values_mut().for_each(|expected| expected.is_shipped = expected.is_required);
    }

    /// Fails if the store lacks a sample that it had before. Those that it has must survive any disaster from now on.
    pub(crate) fn compare_store(&mut self, stored: &[(Key, f64)]) -> Result<(), String> {
        let stored: BTreeSet<(Key, u64)> = stored.iter().map(|(key, value)| (*key, *value as u64)).collect();
        // The recorded reads are not written by a sender, and only queries check them.
        let of_senders = self.0.iter_mut().filter(|(key, _)| key.sender.tenant < TENANTS.len());
        for (key, expected) in of_senders.filter(|(_, expected)| expected.is_required_raw()) {
            let is_stored = expected.values().any(|value| stored.contains(&(*key, value)));
            if expected.is_shipped && !is_stored {
                return Err(format!("the store has discarded {key:?} without a copy"));
            }
            expected.is_shipped = is_stored;
        }
        Ok(())
    }

    pub(crate) fn allow_loss_of_unshipped(&mut self) {
        self.0.values_mut().for_each(|expected| expected.is_required = expected.is_shipped);
    }

    /// Returns the number of samples that were required, or the differences.
    pub(crate) fn compare(&self, tenant: usize, found: &[(Key, f64)]) -> Result<usize, String> {
        let mut wrong = Vec::new();
        let mut unique = BTreeMap::new();
        for (key, value) in found {
            match self.0.get(key) {
                None => wrong.push(format!("{key:?} was deleted or never sent")),
                Some(expected) if !expected.may_have(*value) => {
                    wrong.push(format!("{key:?} is {value} instead of {}", expected.value));
                }
                Some(_) if unique.insert(key, value).is_some() => wrong.push(format!("{key:?} is returned twice")),
                Some(_) => {}
            }
        }
        let required =
            || self.0.iter().filter(|(key, expected)| key.sender.tenant == tenant && expected.is_required_raw());
        wrong
            .extend(required().filter(|(key, _)| !unique.contains_key(key)).map(|(key, _)| format!("{key:?} is lost")));
        match wrong.len() {
            0 => Ok(required().count()),
            count => Err(format!("{count} samples are wrong:\n  {}", wrong[..count.min(LISTED_MAX)].join("\n  "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = Key { sender: Sender { tenant: 0, job: 0 }, instance: 0, ts: 1 };

    /// Returns whether the model accepts no sample, the value 1, and the value 2.
    fn accepted(model: &Model) -> [bool; 3] {
        [&[][..], &[(KEY, 1.0)], &[(KEY, 2.0)]].map(|found| model.compare(0, found).is_ok())
    }

    #[test]
    fn a_sample_is_required_from_its_acknowledgement_until_its_deletion() {
        let mut model = Model::default();
        model.send(KEY, 1);
        assert_eq!(accepted(&model), [true, true, false]);
        model.acknowledge(KEY);
        assert_eq!(accepted(&model), [false, true, false]);
        assert!(model.compare(0, &[(KEY, 1.0); 2]).is_err());
        model.delete(|_| true);
        assert_eq!(accepted(&model), [true, false, false]);
        model.send(KEY, 2);
        assert_eq!(accepted(&model), [true, false, true]);
    }

    #[test]
    fn a_sample_that_the_store_has_had_must_stay_there_until_its_deletion() {
        let mut model = Model::default();
        model.send(KEY, 1);
        model.acknowledge(KEY);
        assert!(model.compare_store(&[]).is_ok());
        assert!(model.compare_store(&[(KEY, 1.0)]).is_ok());
        assert!(model.compare_store(&[(KEY, 2.0)]).is_err());
        model.delete(|_| true);
        assert!(model.compare_store(&[]).is_ok());
    }

    #[test]
    fn a_disaster_may_cost_only_unshipped_samples() {
        for is_shipped in [false, true] {
            let mut model = Model::default();
            model.send(KEY, 1);
            model.acknowledge(KEY);
            if is_shipped {
                model.mark_shipped();
            }
            model.allow_loss_of_unshipped();
            assert_eq!(accepted(&model), [!is_shipped, true, false]);
        }
    }
}
