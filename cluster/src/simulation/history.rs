//! The history of client operations and their results. Moments are logical timestamps in real order: an operation that
//! completed before another started has the smaller number.

use std::collections::BTreeMap;

use super::store::Element;

pub(super) type Moment = u64;

/// The unique numbers that clients wrote to one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Elements {
    /// All numbers that were proposed, whether or not they were acknowledged.
    pub proposed: Vec<Element>,
    /// The acknowledged numbers, in the order of their acknowledgement.
    pub completed: Vec<Element>,
}

/// A read or a write of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub began: Moment,
    /// The logical time of the response. `None` if there was no response, or if the outcome is unknown.
    pub ended: Option<Moment>,
    pub what: OperationResult,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperationResult {
    /// The version that was read (0 if the document did not exist) and its content.
    Read { version: u64, content: String },
    /// The content was written as this version.
    Wrote { version: u64, content: String },
    /// The write was rejected because the document was not at version `expected`.
    Conflict { expected: u64, current: u64, content: String },
    /// The outcome of the write is unknown.
    Unknown { content: String },
}

/// The history of a whole run.
#[derive(Debug, Default)]
pub(super) struct History {
    moments: Moment,
    elements_made: Element,
    pub elements: BTreeMap<u16, Elements>,
    /// The accesses to each document.
    pub registers: BTreeMap<String, Vec<Access>>,
    pub reads: u64,
    /// The violations found so far.
    pub violations: Vec<String>,
}

impl History {
    pub(super) fn moment(&mut self) -> Moment {
        self.moments += 1;
        self.moments
    }

    /// Records and returns a new unique number that a client is about to write.
    pub(super) fn propose(&mut self, partition: u16) -> Element {
        self.elements_made += 1;
        self.elements.entry(partition).or_default().proposed.push(self.elements_made);
        self.elements_made
    }

    pub(super) fn record_acknowledged(&mut self, partition: u16, element: Element) {
        self.elements.entry(partition).or_default().completed.push(element);
    }

    pub(super) fn acknowledged_count(&self, partition: u16) -> usize {
        self.elements.get(&partition).map_or(0, |elements| elements.completed.len())
    }

    pub(super) fn first_acknowledged(&self, partition: u16, count: usize) -> Vec<Element> {
        self.elements.get(&partition).map_or_else(Vec::new, |elements| elements.completed[..count].to_vec())
    }

    /// Records the start of a write to a document. [`History::end`] records its outcome.
    pub(super) fn begin(&mut self, document: &str, content: &str) -> usize {
        let began = self.moment();
        let accesses = self.registers.entry(document.to_owned()).or_default();
        accesses.push(Access { began, ended: None, what: OperationResult::Unknown { content: content.to_owned() } });
        accesses.len() - 1
    }

    pub(super) fn end(&mut self, document: &str, at: usize, what: OperationResult) {
        let ended = self.moment();
        let access = &mut self.registers.get_mut(document).expect("it was begun")[at];
        (access.ended, access.what) = (Some(ended), what);
    }

    pub(super) fn violated(&mut self, what: String) {
        // Keep only the first violations, which point to the cause.
        if self.violations.len() < 10 && !self.violations.contains(&what) {
            self.violations.push(what);
        }
    }
}
