//! Which of its two values a replaced sample may have. Each sample is replaced at most once.

use super::{Expected, Key, Model};

/// Exceeds the value of every write.
const REWRITTEN_OFFSET: u64 = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct Replaced {
    old_value: u64,
    /// Whether the replacement has not been acknowledged.
    may_be_undone: bool,
}

impl Expected {
    pub(super) fn may_have(&self, value: f64) -> bool {
        self.values().any(|own| own as f64 == value)
    }

    /// Returns the values that the sample may have.
    pub(super) fn values(&self) -> impl Iterator<Item = u64> {
        let undone = self.replaced.filter(|replaced| replaced.may_be_undone);
        undone.map(|replaced| replaced.old_value).into_iter().chain([self.value])
    }
}

impl Model {
    /// Returns the chosen samples that are certain to be stored with their first value.
    pub(crate) fn replaceable(&self, is_chosen: impl Fn(&Key) -> bool) -> Vec<Key> {
        let is_settled = |it: &Expected| it.is_required_raw() && !it.is_in_flight && it.replaced.is_none();
        self.0.iter().filter(|(key, expected)| is_chosen(key) && is_settled(expected)).map(|(key, _)| *key).collect()
    }

    /// Allows the old value and the new one. A sample without a new value is to be removed.
    pub(crate) fn begin_replacement(&mut self, key: Key, new_value: Option<u64>) {
        let expected = self.0.get_mut(&key).expect("the sample is replaceable");
        expected.replaced = Some(Replaced { old_value: expected.value, may_be_undone: true });
        // A removed sample gets a value that it never had, and which a later write of it uses.
        expected.value = new_value.unwrap_or(expected.value + REWRITTEN_OFFSET);
        expected.is_required = new_value.is_some();
        expected.is_shipped &= expected.is_required;
    }

    /// Forbids the old value, unless the raw sample may have expired before it was replaced.
    pub(crate) fn end_replacement(&mut self, key: Key) {
        if let Some(Expected { replaced: Some(replaced), is_past_raw, .. }) = self.0.get_mut(&key) {
            replaced.may_be_undone = *is_past_raw;
        }
    }

    /// Returns whether a sample may still have the value that it had before its replacement.
    pub(crate) fn may_be_old(&self, key: &Key) -> bool {
        self.0.get(key).and_then(|expected| expected.replaced).is_some_and(|replaced| replaced.may_be_undone)
    }
}
