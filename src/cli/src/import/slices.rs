//! Cuts the time of each source into slices, whose blocks are read together. A source is one set of external labels.
//!
//! A slice lasts as long as its longest block, so its size depends on the compaction of the bucket, and not on its age.

use pharos_model::{BlockSpan, TimestampMs};
use pharos_storage::manifest::ProgressKind;

use super::plan::Plan;

/// The number of blocks that may begin within a slice. It bounds the open files if one replica is not compacted.
const JOINING_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slice {
    pub span: BlockSpan,
    /// The positions of its blocks in the plan, in ascending order.
    pub blocks: Vec<usize>,
}

#[derive(Clone, Copy, Debug)]
struct Extent {
    span: BlockSpan,
    is_downsampled: bool,
    block: usize,
}

/// Returns the slices of all sources in the order of their starts.
pub(super) fn slices(plan: &Plan) -> Vec<Slice> {
    let mut all = Vec::new();
    for labels in plan.label_sets() {
        let blocks = plan.blocks.iter().enumerate().filter(|(_, planned)| planned.labels == *labels);
        let extents = blocks.map(|(block, it)| Extent { span: it.span(), is_downsampled: !it.is_raw(), block });
        all.extend(cut(extents.collect()));
    }
    all.sort_by_key(|slice| slice.span.start_ms);
    all
}

fn cut(mut extents: Vec<Extent>) -> Vec<Slice> {
    extents.sort_by_key(|extent| extent.span);
    let begun_before = |ts: TimestampMs| extents.partition_point(|extent| extent.span.start_ms < ts);

    let mut slices = Vec::new();
    let mut open: Vec<Extent> = Vec::new();
    let mut next = 0;
    let mut start_ms = TimestampMs::MIN;
    loop {
        open.retain(|extent| extent.span.end_ms > start_ms);
        if open.is_empty() {
            let Some(first) = extents.get(next) else { return slices };
            start_ms = first.span.start_ms;
        }

        let begun = begun_before(start_ms + 1);
        let ends = open.iter().chain(&extents[next..begun]).map(|extent| extent.span.end_ms);
        let mut end_ms = ends.max().expect("a block is open");
        end_ms = extents.get(begun + JOINING_MAX).map_or(end_ms, |extent| end_ms.min(extent.span.start_ms));

        // A query reads only one of two parts of an hourly window.
        let mut members = open.iter().chain(&extents[next..begun_before(end_ms)]);
        if members.any(|extent| extent.is_downsampled && extent.span.end_ms > end_ms) {
            end_ms = BlockSpan::aligned(end_ms - 1, ProgressKind::Hourly.resolution_ms()).end_ms;
        }

        open.extend(&extents[next..begun_before(end_ms)]);
        next = begun_before(end_ms);
        let mut blocks = Vec::from_iter(open.iter().map(|extent| extent.block));
        blocks.sort_unstable();
        slices.push(Slice { span: BlockSpan { start_ms, end_ms }, blocks });
        start_ms = end_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn cut_minutes(spans: &[(i64, i64)], is_downsampled: bool) -> Vec<(i64, i64, usize)> {
        let extent = |(block, (start, end)): (usize, &(i64, i64))| Extent {
            span: BlockSpan::new(start * MINUTE_MS, end * MINUTE_MS),
            is_downsampled,
            block,
        };
        let slices = cut(spans.iter().enumerate().map(extent).collect());
        slices.iter().map(|it| (it.span.start_ms / MINUTE_MS, it.span.end_ms / MINUTE_MS, it.blocks.len())).collect()
    }

    #[test]
    fn blocks_that_overlap_in_a_chain_do_not_become_one_slice() {
        let spans = [(0, 100), (50, 150), (100, 200), (150, 250), (400, 500)];
        assert_eq!(cut_minutes(&spans, false), [(0, 100, 2), (100, 200, 3), (200, 250, 1), (400, 500, 1)]);
    }

    #[test]
    fn a_long_block_is_read_with_a_bounded_number_of_short_ones() {
        let spans = Vec::from_iter((0..20).map(|at| (at * 10, at * 10 + 10)).chain([(0, 200)]));
        assert_eq!(cut_minutes(&spans, false), [(0, 170, 18), (170, 200, 4)]);
        assert_eq!(cut_minutes(&spans, true), [(0, 180, 19), (180, 200, 3)]);
    }
}
