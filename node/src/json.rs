//! JSON fragments that API responses and the query log share.

use std::io::Write as _;

use pharos_model::{TimestampMs, number};
use pharos_query::QueryStats;

/// The level of detail that the `stats` parameter requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatsDetail {
    None,
    Basic,
    All,
}

pub fn write_stats(out: &mut Vec<u8>, stats: &QueryStats, detail: StatsDetail) {
    write!(
        out,
        r#"{{"timings":{{"evalTotalTime":{},"resultSortTime":{},"queryPreparationTime":{},"innerEvalTime":{},"execQueueTime":{},"execTotalTime":{}}}"#,
        stats.eval_total_secs,
        stats.result_sort_secs,
        stats.query_preparation_secs,
        stats.inner_eval_secs,
        stats.exec_queue_secs,
        stats.exec_queue_secs + stats.eval_total_secs,
    )
    .expect("a Vec takes every write");

    out.extend_from_slice(br#","samples":{"#);
    let steps = stats.samples_per_step.as_ref().filter(|_| matches!(detail, StatsDetail::All));
    if let Some(steps) = steps {
        write_steps(out, "totalQueryableSamplesPerStep", steps);
    }
    write!(out, r#""totalQueryableSamples":{},"#, stats.total_queryable_samples).expect("a Vec takes every write");

    if let Some(steps) = steps {
        let reused = stats.reused.per_step.iter().chain(std::iter::repeat(&0));
        let read = steps.iter().zip(reused).map(|((ts, samples), reused)| (*ts, samples.saturating_sub(*reused)));
        write_steps(out, "samplesReadPerStep", &Vec::from_iter(read));
    }
    let read = stats.total_queryable_samples.saturating_sub(stats.reused.total);
    let QueryStats { peak_samples, series_touched, .. } = stats;
    write!(out, r#""samplesRead":{read},"seriesTouched":{series_touched},"peakSamples":{peak_samples}}}}}"#)
        .expect("a Vec takes every write");
}

/// Writes a field with the number of samples at each step, and a comma.
fn write_steps(out: &mut Vec<u8>, name: &str, steps: &[(i64, u64)]) {
    write!(out, r#""{name}":"#).expect("a Vec takes every write");
    write_list(out, steps, |out, (ts, samples)| {
        out.push(b'[');
        write_timestamp(out, *ts);
        write!(out, ",{samples}]").expect("a Vec takes every write");
    });
    out.push(b',');
}

pub fn write_list<T>(out: &mut Vec<u8>, items: &[T], mut write: impl FnMut(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (i, item) in items.iter().enumerate() {
        write_comma(out, i);
        write(out, item);
    }
    out.push(b']');
}

pub fn write_comma(out: &mut Vec<u8>, at: usize) {
    if at > 0 {
        out.push(b',');
    }
}

/// Writes a timestamp in seconds, with three decimals if it has a fraction.
pub fn write_timestamp(out: &mut Vec<u8>, ts: TimestampMs) {
    if ts < 0 {
        out.push(b'-');
    }
    let seconds = ts.unsigned_abs() / 1000;
    let ms = ts.unsigned_abs() % 1000;
    number::push_u64(out, seconds);
    if ms > 0 {
        out.push(b'.');
        out.extend([ms / 100, ms / 10 % 10, ms % 10].map(|digit| b'0' + digit as u8));
    }
}
