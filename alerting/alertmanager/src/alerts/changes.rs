//! Numbers for changes of posted alerts, so that other nodes can fetch those that did not reach them.

use std::collections::BTreeMap;

use pharos_model::LabelSet;

#[derive(Debug, Default)]
pub(super) struct Changes {
    newest: u64,
    /// The last one of each alert, which knows its number.
    by_number: BTreeMap<u64, LabelSet>,
}

impl Changes {
    /// An alert has changed, whose change before that had the number `last`.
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

    /// What changed last after a number, oldest first.
    pub(super) fn after(&self, number: u64) -> impl Iterator<Item = (u64, &LabelSet)> {
        self.by_number.range(number.saturating_add(1)..).map(|(number, labels)| (*number, labels))
    }
}
