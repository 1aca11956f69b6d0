//! Per-operator statistics: the output of each node, its busy time and, for a scan, the data that it reads.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use datafusion::common::Result;
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet, Time};
use futures::Stream;
use pharos_model::Clock;

use super::RowStream;
use crate::batch::RowBatch;
use crate::plan::PlanEstimate;

/// The metric names for either a node's output or its reads.
struct Names {
    series: &'static str,
    samples: &'static str,
    bytes: &'static str,
    seconds: &'static str,
}

const GIVEN: Names = Names { series: "series", samples: "samples", bytes: "bytes", seconds: "busy" };
const READ: Names =
    Names { series: "read_series", samples: "read_samples", bytes: "read_bytes", seconds: "read_waiting" };

/// The statistics of one node, summed over its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OperatorTotals {
    pub figures: PlanEstimate,
    /// For output, the node's own busy time on all threads, excluding its inputs. For reads, the time spent waiting for
    /// the source.
    pub seconds: f64,
}

/// One partition's counters for a node's output or reads.
#[derive(Clone, Debug)]
pub(super) struct Counters {
    series: Count,
    samples: Count,
    bytes: Count,
    time: Time,
}

impl Counters {
    fn new(set: &ExecutionPlanMetricsSet, names: &Names, partition: usize) -> Self {
        let count = |name| MetricBuilder::new(set).counter(name, partition);
        Self {
            series: count(names.series),
            samples: count(names.samples),
            bytes: count(names.bytes),
            time: MetricBuilder::new(set).subset_time(names.seconds, partition),
        }
    }

    pub(super) fn given(set: &ExecutionPlanMetricsSet, partition: usize) -> Self {
        Self::new(set, &GIVEN, partition)
    }

    pub(super) fn read(set: &ExecutionPlanMetricsSet, partition: usize) -> Self {
        Self::new(set, &READ, partition)
    }

    /// Counts a batch of rows that holds `samples` samples.
    pub(super) fn add_rows(&self, batch: &RowBatch, samples: u64) {
        self.series.add(batch.len());
        self.samples.add(samples as usize);
        self.bytes.add(batch.bytes());
    }

    pub(super) fn add_series(&self, series: usize, bytes: usize) {
        self.series.add(series);
        self.bytes.add(bytes);
    }

    pub(super) fn add_samples(&self, samples: u64) {
        self.samples.add(samples as usize);
    }

    pub(super) fn add_time(&self, time: Duration) {
        self.time.add_duration(time);
    }

    /// Awaits a future and records its wall-clock duration.
    pub(super) async fn waiting<T>(&self, clock: &dyn Clock, something: impl Future<Output = T>) -> T {
        let started = clock.monotonic();
        let done = something.await;
        self.time.add_duration(clock.monotonic().saturating_sub(started));
        done
    }
}

/// The statistics of a node's output so far and, for a leaf, of its reads.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OperatorStats {
    pub given: OperatorTotals,
    pub read: OperatorTotals,
}

impl OperatorTotals {
    /// Returns the sum of both totals.
    pub fn plus(self, more: Self) -> Self {
        Self { figures: self.figures.plus(more.figures), seconds: self.seconds + more.seconds }
    }
}

pub fn measured(metrics: &MetricsSet) -> OperatorStats {
    let sum = |name| metrics.sum_by_name(name).map_or(0, |value| value.as_usize() as u64);
    let of = |names: Names| OperatorTotals {
        figures: PlanEstimate { series: sum(names.series), samples: sum(names.samples), bytes: sum(names.bytes) },
        seconds: Duration::from_nanos(sum(names.seconds)).as_secs_f64(),
    };
    OperatorStats { given: of(GIVEN), read: of(READ) }
}

thread_local! {
    /// The time spent in the inputs of the plan node that is being polled, which is subtracted from that node's own
    /// time. A node polls its inputs only on its own thread.
    static BELOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A row stream that records the time spent producing its rows.
pub(super) struct Timed {
    rows: RowStream,
    counters: Counters,
    clock: Arc<dyn Clock>,
}

impl Timed {
    pub(super) fn new(rows: RowStream, counters: Counters, clock: Arc<dyn Clock>) -> Self {
        Self { rows, counters, clock }
    }
}

impl Stream for Timed {
    type Item = Result<RowBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let beside = BELOW.replace(Duration::ZERO);
        let started = self.clock.monotonic();
        let polled = self.rows.as_mut().poll_next(context);
        let took = self.clock.monotonic().saturating_sub(started);
        self.counters.time.add_duration(took.saturating_sub(BELOW.get()));
        BELOW.set(beside + took);
        polled
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use pharos_model::clock::ManualClock;

    use super::*;

    #[test]
    fn a_node_is_not_charged_for_its_inputs() {
        let clock = Arc::new(ManualClock::default());
        let sets = [ExecutionPlanMetricsSet::new(), ExecutionPlanMetricsSet::new()];
        let busy = |mut below: Option<Timed>, millis: u64, set: &ExecutionPlanMetricsSet| {
            let own = Arc::clone(&clock);
            let polls = 3;
            let mut polled = 0;
            let rows = futures::stream::poll_fn(move |context| {
                own.advance(Duration::from_millis(millis));
                polled += 1;
                match &mut below {
                    Some(below) => below.poll_next_unpin(context),
                    None if polled < polls => {
                        context.waker().wake_by_ref();
                        Poll::Pending
                    }
                    None => Poll::Ready(None),
                }
            });
            let clock: Arc<dyn Clock> = Arc::clone(&clock) as Arc<dyn Clock>;
            Timed::new(rows.boxed(), Counters::given(set, 0), clock)
        };
        let top = busy(Some(busy(None, 10, &sets[0])), 1, &sets[1]);
        assert!(futures::executor::block_on(top.collect::<Vec<_>>()).is_empty());
        let seconds = sets.map(|set| measured(&set.clone_inner()).given.seconds);
        assert_eq!(seconds, [0.030, 0.003]);
    }
}
