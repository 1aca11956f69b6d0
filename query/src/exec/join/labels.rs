//! Computation of the result labels of a vector match.

use pharos_model::labels::{push_filtered, set_label, value_in};
use pharos_promql::ast::{BinaryOp, Cardinality};

use crate::batch::Row;
use crate::plan::arithmetic::changes_meaning;
use crate::plan::names::is_metadata_label_bytes;
use crate::plan::{Matching, NameRule};

pub(super) struct ResultLabels<'a> {
    matching: &'a Matching,
    names: NameRule,
    /// Whether the metadata labels of the metric are dropped.
    drops_metadata: bool,
    /// A buffer with the most recently built labels.
    bytes: Vec<u8>,
}

impl<'a> ResultLabels<'a> {
    pub(super) fn new(op: BinaryOp, matching: &'a Matching, names: NameRule) -> Self {
        let drops_metadata = changes_meaning(op) || names == NameRule::Drop;
        Self { matching, names, drops_metadata, bytes: Vec::new() }
    }

    /// Returns the labels and the `drop_name` flag for the result of two rows. A side that is a fill value has the
    /// labels that were matched on, taken from the other side.
    pub(super) fn of(&mut self, many: Option<Row<'_>>, one: Option<Row<'_>>) -> (&[u8], bool) {
        let marked = self.names == NameRule::Mark || many.is_some_and(|many| many.drop_name);
        let Matching { card, on, include, .. } = self.matching;
        match many {
            // Unlike the key of the match group, the result of `ignoring` keeps the metric name.
            Some(many) if *card == Cardinality::OneToOne => self.copy(many, |name| on.lists(name) != on.without),
            Some(many) => self.copy(many, |_| true),
            None => self.copy(one.expect("a result has at least one side"), |name| on.keeps_bytes(name)),
        }
        for name in include {
            let source = one.or_else(|| many.filter(|_| on.keeps(name)));
            let value = source.and_then(|row| value_in(row.labels, name));
            set_label(&mut self.bytes, name, value.unwrap_or_default());
        }
        (&self.bytes, marked)
    }

    /// Starts the result with those labels of a row that `keeps` accepts.
    fn copy(&mut self, row: Row<'_>, keeps: impl Fn(&[u8]) -> bool) {
        self.bytes.clear();
        let is_dropped = |name: &[u8]| self.drops_metadata && is_metadata_label_bytes(name);
        push_filtered(&mut self.bytes, row.labels, |name| keeps(name) && !is_dropped(name));
    }
}
