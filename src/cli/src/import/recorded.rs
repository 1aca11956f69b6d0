//! Interprets the progress that a cluster has recorded for one block.

use std::collections::{BTreeMap, BTreeSet};

use pharos_maintenance::import::ImportState;
use pharos_maintenance::import_part::{ResumePosition, block_name};
use pharos_model::{BlockSpan, LabelSet, TimestampMs};
use pharos_storage::manifest::{ImportPosition, ProgressKind, ProgressName};

use super::basis::Basis;
use super::naming::external_of_earlier_releases;
use super::plan::PlannedBlock;
use crate::spans::Spans;

/// How many labels an earlier import is assumed to have removed at most. Names hold only a hash, so each choice is tried.
const REPLICA_LABELS_MAX: usize = 3;

/// Entries of progress, by partition and span. Their kind changes when 5-minute files expire.
pub(super) type Records = BTreeSet<(u16, BlockSpan)>;

/// The numbers of digits in a name, each of five bits.
const LABELS_DIGITS: u32 = 5;
const BASIS_DIGITS: u32 = 4;
const CONTENT_DIGITS: u32 = 6;
const RANK_MAX: usize = 31;

/// What was chosen of a block. It is part of the name of the progress, so that another choice is sent anew.
#[derive(Clone, Copy, Debug)]
pub(super) struct Variant<'a> {
    /// The place of the block's replica in the order of preference.
    pub rank: usize,
    /// What would make samples count twice if it changed.
    pub basis: &'a Basis,
    /// A digest of the layer, and of what is left out.
    pub content: u32,
    /// Whether an import by a release up to 0.2.0 has stored the same, so that its progress counts.
    pub is_as_earlier: bool,
}

/// A span of a block that one partition lacks.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub name: String,
    pub span: BlockSpan,
    /// The position that the cluster has recorded.
    pub position: Option<ImportPosition>,
}

#[derive(Debug)]
pub(super) struct Recorded<'a> {
    planned: &'a PlannedBlock,
    /// How the names of all variants begin.
    prefix: String,
    /// The name that releases up to 0.2.0 used.
    earlier_name: String,
    partitions: &'a [BTreeMap<String, ResumePosition>],
}

impl<'a> Recorded<'a> {
    /// `state` is the response for the block's ULID.
    pub(super) fn new(planned: &'a PlannedBlock, state: &'a ImportState) -> Self {
        let partitions = state.progress.as_deref().unwrap_or_default();
        let prefix = prefix(planned, &planned.labels);
        Self { planned, prefix, earlier_name: earlier_name(planned, &planned.labels), partitions }
    }

    /// Returns the pieces of `wanted` that a partition is not known to have as `kind` or at a finer resolution.
    pub(super) fn missing(
        &self,
        variant: Variant<'_>,
        partition: u16,
        kind: ProgressKind,
        wanted: &Spans,
    ) -> Vec<Piece> {
        let is_same = |name: &ProgressName<'_>| name.block == self.name_of(variant, name.span);
        let entries = self.partitions.get(usize::from(partition)).into_iter().flatten();
        let mut begun: Vec<(ProgressName<'_>, ImportPosition)> =
            entries.filter_map(|(name, position)| Some((ProgressName::decode(name)?, (*position).into()))).collect();
        begun.retain(|(name, _)| {
            (is_same(name) || (variant.is_as_earlier && name.block == self.earlier_name))
                && name.kind != ProgressKind::Provisional
                && name.kind.resolution_ms() <= kind.resolution_ms()
        });

        let stored =
            begun.iter().map(|(name, position)| BlockSpan { end_ms: position.until_ms, ..name.span }).collect();
        let piece = |rest: BlockSpan| {
            let resumed = begun.iter().find(|(name, position)| {
                is_same(name) && name.kind == kind && BlockSpan { start_ms: position.until_ms, ..name.span } == rest
            });
            let span = resumed.map_or(rest, |(name, _)| name.span);
            let name = ProgressName { block: &self.name_of(variant, span), kind, span }.encode();
            Piece { name, span, position: resumed.map(|(_, position)| *position) }
        };
        wanted.without(&stored).iter().map(piece).collect()
    }

    /// Returns the entries that concern `spans`.
    pub(super) fn records(&self, spans: &Spans) -> Records {
        let all = self.names().filter_map(|(partition, name)| Some((partition, self.own(name)?.span)));
        all.filter(|(_, span)| !spans.within(&Spans::from(*span)).is_empty()).collect()
    }

    /// Returns the ranks with which times of a slice were sent.
    pub(super) fn ranks(&self, slice: BlockSpan) -> BTreeSet<(usize, BlockSpan)> {
        let rank = |(variant, span): (&str, BlockSpan)| Some((variant.chars().next()?.to_digit(32)? as usize, span));
        self.variants(&slice.into()).into_iter().filter_map(rank).collect()
    }

    /// Returns the spans that overlap these times and were sent on another basis.
    pub(super) fn on_other_basis(&self, basis: &Basis, times: &Spans) -> Spans {
        let differs = |(variant, span): &(&str, BlockSpan)| {
            let basis = digits(basis.of(*span).into(), BASIS_DIGITS);
            variant.get(1..=basis.len()) != Some(basis.as_str())
        };
        self.variants(times).into_iter().filter(differs).map(|(_, span)| span).collect()
    }

    /// Returns the times at which a recorded span begins, ends or is resumed.
    pub(super) fn cuts(&self) -> impl Iterator<Item = TimestampMs> {
        let cuts = |(name, position): (&String, &ResumePosition)| {
            let span = ProgressName::decode(name)?.span;
            let position: ImportPosition = (*position).into();
            Some([span.start_ms, position.until_ms, span.end_ms])
        };
        self.partitions.iter().flatten().filter_map(cuts).flatten()
    }

    /// Returns the times of which the cluster may have samples with these external labels.
    pub(super) fn begun(&self, labels: &LabelSet) -> Spans {
        self.begun_by_this_release(labels).with(&self.begun_by_earlier_releases(labels))
    }

    pub(super) fn begun_by_earlier_releases(&self, labels: &LabelSet) -> Spans {
        let block = earlier_name(self.planned, labels);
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

        choices.into_iter().find(|labels| {
            // An earlier release gave several choices the same name.
            let is_shared = earlier_name(self.planned, labels) == self.earlier_name;
            let begun = if is_shared { self.begun_by_this_release(labels) } else { self.begun(labels) };
            !begun.within(&self.planned.selected.into()).is_empty()
        })
    }

    fn begun_by_this_release(&self, labels: &LabelSet) -> Spans {
        let prefix = prefix(self.planned, labels);
        let names = self.names().filter_map(|(_, name)| ProgressName::decode(name));
        names.filter(|name| name.block.starts_with(&prefix)).map(|name| name.span).collect()
    }

    /// Returns the digits of each variant of which some of these times were sent, with its span.
    fn variants(&self, times: &Spans) -> Vec<(&str, BlockSpan)> {
        let names = self.names().filter_map(|(_, name)| ProgressName::decode(name));
        let names = names.filter(|name| !times.within(&name.span.into()).is_empty());
        names.filter_map(|name| Some((name.block.strip_prefix(&self.prefix)?, name.span))).collect()
    }

    fn name_of(&self, Variant { rank, basis, content, .. }: Variant<'_>, span: BlockSpan) -> String {
        let basis = basis.of(span);
        let rank = digits(rank.min(RANK_MAX) as u64, 1);
        format!("{}{rank}{}{}", self.prefix, digits(basis.into(), BASIS_DIGITS), digits(content.into(), CONTENT_DIGITS))
    }

    fn names(&self) -> impl Iterator<Item = (u16, &str)> {
        self.partitions.iter().zip(0..).flat_map(|(entries, id)| entries.keys().map(move |name| (id, name.as_str())))
    }

    fn own<'n>(&self, name: &'n str) -> Option<ProgressName<'n>> {
        ProgressName::decode(name)
            .filter(|name| name.block.starts_with(&self.prefix) || name.block == self.earlier_name)
    }
}

fn prefix(planned: &PlannedBlock, labels: &LabelSet) -> String {
    format!("{}Y{}", planned.block.meta.ulid, digits(labels.hash64(), LABELS_DIGITS))
}

fn earlier_name(planned: &PlannedBlock, labels: &LabelSet) -> String {
    block_name(&planned.block.meta.ulid, &external_of_earlier_releases(labels))
}

/// Returns the lowest digits of a number, from `0` to `V`.
fn digits(number: u64, count: u32) -> String {
    let digit = |place: u32| char::from_digit((number >> (5 * place)) as u32 & 31, 32);
    (0..count).rev().filter_map(digit).map(|digit| digit.to_ascii_uppercase()).collect()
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
        let name = |block: &str, kind, start_ms, end_ms| {
            ProgressName { block, kind, span: BlockSpan::new(start_ms, end_ms) }.encode()
        };
        let own = format!("{ULID}YTHQCP10002000003");
        let progress = json!({
            ULID: [90, 0],
            name(&own, ProgressKind::Raw, 20, 60): [40, 7],
            name(&own, ProgressKind::Provisional, 0, 20): [20, 0],
            name(ULID, ProgressKind::Raw, 0, 20): [10, 7],
        });
        let state = json!({"places": [], "retention": "", "progress": [progress]});
        let state: ImportState = serde_json::from_value(state).unwrap();
        let recorded = Recorded::new(&plan.blocks[0], &state);
        let bases = [2, 3].map(|digest| {
            let mut basis = Basis::default();
            basis.add(digest);
            basis
        });
        let missing = |content, is_as_earlier, end_ms| {
            let variant = Variant { rank: 1, basis: &bases[0], content, is_as_earlier };
            let pieces = recorded.missing(variant, 0, ProgressKind::Raw, &BlockSpan::new(0, end_ms).into());
            Vec::from_iter(pieces.iter().map(|it| (it.span.start_ms, it.span.end_ms, it.position.is_some())))
        };
        assert_eq!(missing(3, false, 60), [(0, 20, false), (20, 60, true)]);
        assert_eq!(missing(3, false, 90), [(0, 20, false), (40, 90, false)]);
        assert_eq!(missing(4, false, 60), [(0, 60, false)]);
        assert_eq!(missing(4, true, 60), [(10, 60, false)]);
        assert_eq!(recorded.ranks(BlockSpan::new(30, 90)), BTreeSet::from([(1, BlockSpan::new(20, 60))]));
        let others = bases.each_ref().map(|basis| recorded.on_other_basis(basis, &BlockSpan::new(0, 90).into()));
        assert_eq!(others, [Spans::default(), Spans::from(BlockSpan::new(0, 60))]);
    }
}
