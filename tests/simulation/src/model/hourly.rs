//! What the aggregates of each hour must be, whichever resolution is left of it.
//!
//! Samples that arrive after the raw files of their time have expired cannot be told from duplicates, so a count may
//! be too low if the query warns of that. Extremes are exact, and each write has a new value.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;

use super::{Expected, Key, Model};

pub(crate) const HOUR_MS: i64 = 3_600_000;

/// The aggregates of one series in one hour.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Totals {
    pub count: f64,
    pub may_undercount: bool,
    pub min: f64,
    pub max: f64,
}

/// Returns the inclusive end of the hour that contains `ts`.
pub(crate) fn hour_end_ms(ts: TimestampMs) -> TimestampMs {
    ts + (-ts).rem_euclid(HOUR_MS)
}

impl Model {
    /// Records a sample that was imported as a part of a downsampled window.
    pub(crate) fn import_downsampled(&mut self, key: Key, value: u64) {
        self.0.insert(key, Expected { value, is_required: true, is_past_raw: true, ..Expected::default() });
    }

    pub(crate) fn allow_raw_expiry(&mut self, until_ms: TimestampMs) {
        self.0.iter_mut().for_each(|(key, expected)| expected.is_past_raw |= key.ts < until_ms);
    }

    pub(crate) fn note_deletion_in_hour(&mut self, is_near: impl Fn(&Key) -> bool) {
        self.0.iter_mut().for_each(|(key, expected)| expected.shares_hour_with_deletion |= is_near(key));
    }

    /// Compares totals by series and end of the hour. Returns the number of required samples that are past raw.
    pub(crate) fn compare_hours(&self, tenant: usize, found: &BTreeMap<Key, Totals>) -> Result<usize, String> {
        let mut hours: BTreeMap<Key, Vec<&Expected>> = found.keys().map(|hour| (*hour, Vec::new())).collect();
        for (key, expected) in self.0.iter().filter(|(key, _)| key.sender.tenant == tenant) {
            hours.entry(Key { ts: hour_end_ms(key.ts), ..*key }).or_default().push(expected);
        }
        let mut verified = 0;
        for (hour, samples) in hours {
            let totals = found.get(&hour);
            let may_exist = |value: f64| samples.iter().any(|sample| sample.may_have(value));
            if totals.is_some_and(|it| it.count > samples.len() as f64 || !may_exist(it.min) || !may_exist(it.max)) {
                return Err(format!("the hour up to {hour:?} has deleted or repeated samples: {totals:?}"));
            }
            let required = || samples.iter().filter(|sample| sample.is_required && !sample.shares_hour_with_deletion);
            if totals.is_some_and(|it| it.count < required().count() as f64 && !it.may_undercount) {
                return Err(format!("the hour up to {hour:?} counts too few samples, without a warning: {totals:?}"));
            }
            for sample in required() {
                if !totals.is_some_and(|it| sample.values().any(|value| (it.min..=it.max).contains(&(value as f64)))) {
                    return Err(format!("the hour up to {hour:?} has lost the value {}: {totals:?}", sample.value));
                }
                verified += usize::from(sample.is_past_raw);
            }
        }
        Ok(verified)
    }
}
