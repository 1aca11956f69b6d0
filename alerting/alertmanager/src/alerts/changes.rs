//! Sequence numbers for changes to posted alerts, so that other nodes can fetch the changes that they missed.

use std::collections::BTreeMap;

use pharos_model::LabelSet;

#[derive(Debug, Default)]
pub(super) struct Changes {
    newest: u64,
    /// The latest change of each alert. The store keeps the number with the alert.
    by_number: BTreeMap<u64, LabelSet>,
}

impl Changes {
    /// Records a change to an alert and returns its number. `last` is the number of the alert's previous change.
    pub(super) fn record_change(&mut self, labels: &LabelSet, last: Option<u64>) -> u64 {
        last.into_iter().for_each(|last| self.forget(last));
        self.newest += 1;
        self.by_number.insert(self.newest, labels.clone());
        self.newest
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.by_number.remove(&number);
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// Returns the alerts whose latest change comes after `number`, oldest change first.
    pub(super) fn after(&self, number: u64) -> impl Iterator<Item = (u64, &LabelSet)> {
        self.by_number.range(number.saturating_add(1)..).map(|(number, labels)| (*number, labels))
    }
}
