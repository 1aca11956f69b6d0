//! Sets of times, with which imports and comparisons describe periods and gaps.

use std::fmt;

use pharos_model::time::rfc3339;
use pharos_model::{BlockSpan, Periods, TimeRange, TimestampMs};

/// The number of spans that a message names.
const SHOWN_MAX: usize = 5;

/// Periods as half-open spans, in ascending order. None is empty or touches another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spans(Periods);

impl Spans {
    pub(crate) fn iter(&self) -> impl Iterator<Item = BlockSpan> + '_ {
        self.0.iter().map(|range| BlockSpan::new(range.start_ms, range.end_ms + 1))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, ts: TimestampMs) -> bool {
        self.0.contains(ts)
    }

    pub(crate) fn with(&self, other: &Self) -> Self {
        self.iter().chain(other.iter()).collect()
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        let mut rest = Vec::new();
        for BlockSpan { mut start_ms, end_ms } in self.iter() {
            let first = other.0.partition_point(|cut| cut.end_ms < start_ms);
            for cut in other.0[first..].iter().take_while(|cut| cut.start_ms < end_ms) {
                rest.push(BlockSpan { start_ms, end_ms: cut.start_ms });
                start_ms = cut.end_ms + 1;
            }
            rest.push(BlockSpan { start_ms, end_ms });
        }
        rest.into_iter().collect()
    }

    pub(crate) fn within(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    /// Returns the times between the spans.
    pub(crate) fn gaps(&self) -> Self {
        self.0.windows(2).map(|pair| BlockSpan::new(pair[0].end_ms + 1, pair[1].start_ms)).collect()
    }

    /// Returns the aligned windows of this width that the spans touch.
    pub(crate) fn widened(&self, width_ms: i64) -> Self {
        let window = |ts| BlockSpan::aligned(ts, width_ms);
        self.iter().map(|span| BlockSpan::new(window(span.start_ms).start_ms, window(span.end_ms - 1).end_ms)).collect()
    }

    /// Closes the shortest gaps, so that at most `count` spans are left.
    pub(crate) fn joined_to(&self, count: usize) -> Self {
        let mut gaps = Vec::from_iter(self.gaps().iter());
        gaps.sort_by_key(|gap| gap.end_ms - gap.start_ms);
        self.iter().chain(gaps.into_iter().take(self.0.len().saturating_sub(count))).collect()
    }

    /// Returns the spans that have at least this length.
    pub(crate) fn at_least(&self, length_ms: i64) -> Self {
        self.iter().filter(|span| span.end_ms.saturating_sub(span.start_ms) >= length_ms).collect()
    }
}

impl From<BlockSpan> for Spans {
    fn from(span: BlockSpan) -> Self {
        Self::from_iter([span])
    }
}

impl From<Spans> for Periods {
    fn from(spans: Spans) -> Self {
        spans.0
    }
}

/// A span that ends before it starts counts as empty.
impl FromIterator<BlockSpan> for Spans {
    fn from_iter<I: IntoIterator<Item = BlockSpan>>(spans: I) -> Self {
        let spans = spans.into_iter().filter(|span| span.start_ms < span.end_ms);
        Self(spans.map(|span| TimeRange::new(span.start_ms, span.end_ms - 1)).collect())
    }
}

impl fmt::Display for Spans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |span: BlockSpan| format!("from {} to {}", rfc3339(span.start_ms), rfc3339(span.end_ms));
        f.write_str(&Vec::from_iter(self.iter().take(SHOWN_MAX).map(text)).join(", "))?;
        match self.0.len().saturating_sub(SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, ", and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_behave_as_sets() {
        let set = |bits: i64| {
            Spans::from_iter((0..6).filter(|at| (bits >> at) & 1 == 1).map(|at| BlockSpan::new(at, at + 1)))
        };
        for one in 0..64 {
            for other in 0..64 {
                assert_eq!(set(one).with(&set(other)), set(one | other));
                assert_eq!(set(one).within(&set(other)), set(one & other));
                assert_eq!(set(one).without(&set(other)), set(one & !other));
            }
        }
        assert_eq!(set(0b10_0101).gaps().at_least(2), set(0b01_1000));
        assert_eq!(set(0b10_0101).joined_to(2), set(0b10_0111));
        assert_eq!(set(0b01_0010).widened(2), set(0b11_0011));
    }
}
