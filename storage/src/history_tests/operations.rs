//! The random operations and settings of a history.

use proptest::prelude::*;
use proptest::sample::select;

use super::{DAY_MS, HOUR_MS, MINUTE_MS, PARTITIONS, SERIES};

/// All timestamps are multiples of this, so that different operations often hit the same ones.
pub(super) const GRID_MS: i64 = 2 * MINUTE_MS;

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// The retention of raw samples, or `None` to keep them forever.
    pub raw_ms: Option<i64>,
    /// The retention that a rule gives to series 0.
    pub rule_ms: Option<i64>,
    /// The retention of the 5-minute and of the hourly files.
    pub downsampled_ms: [Option<i64>; 2],
    pub downsamples: bool,
    pub compacted_span_ms_max: i64,
    /// Whether each job has the fewest inputs with which it makes progress.
    pub lacks_memory: bool,
    pub out_of_order_window_ms: i64,
}

impl Settings {
    pub(super) fn raw_ms_of(&self, series: usize) -> Option<i64> {
        self.rule_ms.filter(|_| series == 0).or(self.raw_ms)
    }
}

/// Evenly spaced samples of some series.
#[derive(Clone, Debug)]
pub(super) struct Samples {
    pub series: Vec<usize>,
    /// How long before the current time the first sample is.
    pub age_ms: i64,
    pub step_ms: i64,
    pub count: i64,
}

/// A crash after some object store, metadata and Raft operations have succeeded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Crash {
    pub after: usize,
    /// Whether the operation that fails still takes effect.
    pub takes_effect: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Write {
        partition: usize,
        samples: Samples,
    },
    Import {
        partition: usize,
        samples: Samples,
        crash: Option<Crash>,
    },
    Delete {
        partition: usize,
        series: usize,
        age_ms: i64,
        length_ms: i64,
        crash: Option<Crash>,
    },
    Seal {
        partition: usize,
        crash: Option<Crash>,
    },
    /// Flushes the oldest late head. A crash can leave it frozen.
    FlushLate {
        partition: usize,
        crash: Option<Crash>,
    },
    Compact {
        partition: usize,
        crash: Option<Crash>,
    },
    /// Lets time pass. Then the partition gets one sample, and both partitions are sealed and compacted.
    Wait {
        partition: usize,
        time_ms: i64,
    },
    Restart {
        partition: usize,
    },
    Configure(Settings),
}

pub(super) fn settings() -> impl Strategy<Value = Settings> {
    let days =
        |days: &[i64]| select(days.iter().map(|days| Some(days * DAY_MS).filter(|ms| *ms > 0)).collect::<Vec<_>>());
    let retention = (days(&[0, 2, 2, 4]), days(&[0, 0, 1, 500]), days(&[0, 6]), days(&[0, 12, 400, 400]));
    let others = (
        prop::bool::weighted(0.9),
        select(vec![HOUR_MS, 9 * HOUR_MS, DAY_MS, 7 * DAY_MS]),
        prop::bool::weighted(0.2),
        select(vec![0, HOUR_MS, 6 * HOUR_MS, 30 * DAY_MS, 30 * DAY_MS]),
    );
    (retention, others).prop_map(
        |((raw_ms, rule_ms, minutes_ms, hourly_ms), (downsamples, span_ms, lacks_memory, window_ms))| Settings {
            raw_ms,
            rule_ms,
            downsampled_ms: [minutes_ms, hourly_ms],
            downsamples,
            lacks_memory,
            compacted_span_ms_max: span_ms,
            out_of_order_window_ms: window_ms,
        },
    )
}

fn time_ms(max_ms: i64) -> impl Strategy<Value = i64> {
    (0..=max_ms / GRID_MS).prop_map(|steps| steps * GRID_MS)
}

/// Returns ages that are mostly recent, and sometimes beyond the retention of raw samples.
fn age_ms() -> impl Strategy<Value = i64> {
    prop_oneof![time_ms(3 * HOUR_MS), time_ms(2 * DAY_MS), time_ms(8 * DAY_MS)]
}

fn samples(age_ms: impl Strategy<Value = i64>) -> impl Strategy<Value = Samples> {
    let series = prop::sample::subsequence((0..SERIES).collect::<Vec<_>>(), 1..=SERIES);
    let step_ms = select(vec![GRID_MS, 7 * GRID_MS, 15 * GRID_MS]);
    (series, age_ms, step_ms, 1..60_i64).prop_map(|(series, age_ms, step_ms, count)| Samples {
        series,
        age_ms,
        step_ms,
        count,
    })
}

fn crash() -> impl Strategy<Value = Option<Crash>> {
    let crash = (0..16_usize, any::<bool>()).prop_map(|(after, takes_effect)| Crash { after, takes_effect });
    prop::option::weighted(0.3, crash)
}

pub(super) fn sequence() -> impl Strategy<Value = Vec<Operation>> {
    // The second partition is often idle for days.
    let partition = || prop_oneof![4 => Just(0), 1 => 0..PARTITIONS];
    let operation = prop_oneof![
        6 => (0..PARTITIONS, samples(prop_oneof![Just(0), time_ms(3 * HOUR_MS)]))
            .prop_map(|(partition, samples)| Operation::Write { partition, samples }),
        // Most of these samples are late.
        4 => (partition(), samples(age_ms())).prop_map(|(partition, samples)| Operation::Write { partition, samples }),
        3 => (partition(), crash()).prop_map(|(partition, crash)| Operation::FlushLate { partition, crash }),
        3 => (partition(), samples(age_ms()), crash())
            .prop_map(|(partition, samples, crash)| Operation::Import { partition, samples, crash }),
        3 => (partition(), 0..SERIES, age_ms(), age_ms(), crash()).prop_map(
            |(partition, series, age_ms, length_ms, crash)| Operation::Delete { partition, series, age_ms, length_ms, crash }
        ),
        2 => (partition(), crash()).prop_map(|(partition, crash)| Operation::Seal { partition, crash }),
        2 => (partition(), crash()).prop_map(|(partition, crash)| Operation::Compact { partition, crash }),
        4 => (partition(), prop_oneof![3 => time_ms(2 * DAY_MS), 1 => time_ms(12 * DAY_MS)])
            .prop_map(|(partition, time_ms)| Operation::Wait { partition, time_ms }),
        1 => partition().prop_map(|partition| Operation::Restart { partition }),
        1 => settings().prop_map(Operation::Configure),
    ];
    prop::collection::vec(operation, 10..40)
}
