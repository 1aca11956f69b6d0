//! Interprets the progress that a cluster has recorded for one block.

use std::collections::{BTreeMap, BTreeSet};

use pharos_maintenance::import::ImportState;
use pharos_maintenance::import_part::{ResumePosition, block_name};
use pharos_model::{BlockSpan, LabelSet};
use pharos_storage::manifest::{ImportPosition, ProgressKind, ProgressName};

use super::plan::PlannedBlock;
use crate::spans::Spans;

/// How many labels an earlier import is assumed to have removed at most. Names hold only a hash, so each choice is tried.
const REPLICA_LABELS_MAX: usize = 3;

/// Entries of progress, by partition and span. Their kind changes when 5-minute files expire.
pub(super) type Records = BTreeSet<(u16, BlockSpan)>;

/// A span of a block that one partition lacks.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub name: String,
    pub kind: ProgressKind,
    pub span: BlockSpan,
    /// The position that the cluster has recorded.
    pub position: Option<ImportPosition>,
}

#[derive(Debug)]
pub(super) struct Recorded<'a> {
    planned: &'a PlannedBlock,
    block_name: String,
    partitions: &'a [BTreeMap<String, ResumePosition>],
}

impl<'a> Recorded<'a> {
    /// `state` is the response for the block's ULID.
    pub(super) fn new(planned: &'a PlannedBlock, state: &'a ImportState) -> Self {
        let partitions = state.progress.as_deref().unwrap_or_default();
        Self { planned, block_name: block_name(&planned.block.meta.ulid, &planned.labels), partitions }
    }

    /// Returns the pieces of `wanted` that a partition is not known to have as `kind` or at a finer resolution.
    pub(super) fn missing(&self, partition: u16, kind: ProgressKind, wanted: &Spans) -> Vec<Piece> {
        let entries = self.partitions.get(usize::from(partition)).into_iter().flatten();
        let mut begun: Vec<(ProgressName<'_>, ImportPosition)> =
            entries.filter_map(|(name, position)| Some((self.own(name)?, (*position).into()))).collect();
        begun.retain(|(name, _)| {
            name.kind != ProgressKind::Provisional && name.kind.resolution_ms() <= kind.resolution_ms()
        });
        let stored =
            begun.iter().map(|(name, position)| BlockSpan { end_ms: position.until_ms, ..name.span }).collect();
        let piece = |rest: BlockSpan| {
            let resumed = begun.iter().find(|(name, position)| {
                name.kind == kind && BlockSpan { start_ms: position.until_ms, ..name.span } == rest
            });
            let span = resumed.map_or(rest, |(name, _)| name.span);
            let name = ProgressName { block: &self.block_name, kind, span }.encode();
            Piece { name, kind, span, position: resumed.map(|(_, position)| *position) }
        };
        wanted.without(&stored).iter().map(piece).collect()
    }

    /// Returns the entries that concern `spans`.
    pub(super) fn records(&self, spans: &Spans) -> Records {
        let all = self.names().filter_map(|(partition, name)| Some((partition, self.own(name)?.span)));
        all.filter(|(_, span)| !spans.within(&Spans::from(*span)).is_empty()).collect()
    }

    /// Returns the times of which the cluster may have samples with these external labels.
    pub(super) fn begun(&self, labels: &LabelSet) -> Spans {
        let block = block_name(&self.planned.block.meta.ulid, labels);
        let span = |name: &str| match ProgressName::decode(name) {
            Some(name) => (name.block == block).then_some(name.span),
            None => {
                let era = name.strip_prefix(&block)?;
                (era.is_empty() || era.starts_with('E')).then(|| self.planned.span())
            }
        };
        self.names().filter_map(|(_, name)| span(name)).collect()
    }

    /// Returns the external labels of an earlier import of the selected times that had other replica labels.
    pub(super) fn other_labels(&self) -> Option<LabelSet> {
        self.names().find(|(_, name)| self.own(name).is_none())?;
        let mut choices = BTreeSet::from([LabelSet::from_pairs(self.planned.block.meta.external_labels())]);
        for _ in 0..REPLICA_LABELS_MAX {
            let fewer = choices.iter().flat_map(|labels| labels.iter().map(move |label| labels.without(label.name)));
            let fewer: Vec<_> = fewer.collect();
            choices.extend(fewer);
        }
        choices.remove(&self.planned.labels);
        choices.into_iter().find(|labels| !self.begun(labels).within(&self.planned.selected.into()).is_empty())
    }

    fn names(&self) -> impl Iterator<Item = (u16, &str)> {
        self.partitions.iter().zip(0..).flat_map(|(entries, id)| entries.keys().map(move |name| (id, name.as_str())))
    }

    fn own<'n>(&self, name: &'n str) -> Option<ProgressName<'n>> {
        ProgressName::decode(name).filter(|name| name.block == self.block_name)
    }
}

#[cfg(test)]
mod tests {
    use pharos_tsdb_block::{Block, Meta};
    use serde_json::json;

    use super::super::plan::Plan;
    use super::*;

    const ULID: &str = "01HF8Q2ZZZ000000000000TEST";

    #[test]
    fn only_progress_with_a_span_counts_and_only_the_same_end_is_resumed() {
        let meta = json!({"ulid": ULID, "minTime": 0, "maxTime": 90, "version": 1}).to_string();
        let block = Block { path: "".into(), meta: Meta::decode(meta.as_bytes()).unwrap(), bytes: 0 };
        let plan = Plan::new(vec![block], &[], ProgressName::TIMES);
        let begun = ProgressName { block: ULID, kind: ProgressKind::Raw, span: BlockSpan::new(20, 60) }.encode();
        let doubtful =
            ProgressName { block: ULID, kind: ProgressKind::Provisional, span: BlockSpan::new(0, 20) }.encode();
        let progress = json!({ULID: [90, 0], begun: [40, 7], doubtful: [20, 0]});
        let state = json!({"places": [], "retention": "", "progress": [progress]});
        let state: ImportState = serde_json::from_value(state).unwrap();
        let missing = |end_ms| {
            let pieces =
                Recorded::new(&plan.blocks[0], &state).missing(0, ProgressKind::Raw, &BlockSpan::new(0, end_ms).into());
            Vec::from_iter(pieces.iter().map(|it| (it.span.start_ms, it.span.end_ms, it.position.is_some())))
        };
        assert_eq!(missing(60), [(0, 20, false), (20, 60, true)]);
        assert_eq!(missing(90), [(0, 20, false), (40, 90, false)]);
    }
}
