//! Fuzzing entry point for all query messages that this node decodes from other nodes.

use std::fmt::Debug;

use super::codec::{self, Node};
use super::trailer::StreamTrailer;
use super::worker_request::{self, WorkerRequest, WorkerResponse};
use crate::value::Series;
use crate::wire::{WireError, WireFormat};

/// Decodes bytes as their receiver would, and returns whether they are valid. The first byte selects the type: a plan
/// node, a trailer, a request, a response, or the samples of a series.
///
/// # Panics
/// Panics if the bytes are valid but the decoded value does not survive a round trip.
pub fn read(bytes: &[u8]) -> bool {
    match bytes.split_first() {
        Some((0, bytes)) => round_trips(bytes, codec::decode, Node::to_versioned_bytes),
        Some((1, bytes)) => round_trips(bytes, StreamTrailer::from_bytes, StreamTrailer::to_bytes),
        Some((2, bytes)) => round_trips(bytes, worker_request::decode::<WorkerRequest>, worker_request::encode),
        Some((3, bytes)) => round_trips(bytes, worker_request::decode::<WorkerResponse>, worker_request::encode),
        Some((4, bytes)) => round_trips(bytes, Series::from_bytes, Series::to_bytes),
        _ => false,
    }
}

fn round_trips<T: Debug>(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, WireError>,
    encode: impl Fn(&T) -> Vec<u8>,
) -> bool {
    let Ok(value) = decode(bytes) else { return false };
    let written = encode(&value);
    let again = decode(&written).expect("what was written can be read");
    // Compare the debug output, because a value can have several encodings and floats can be NaN.
    assert_eq!(format!("{again:?}"), format!("{value:?}"));
    true
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::physical_plan::ExecutionPlan;
    use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, Matcher, Sample, TenantId, TimeRange};
    use pharos_promql::script::EvalTime;
    use pharos_promql::{ParserOptions, Span, parse_expr};
    use pharos_storage::select::{Estimate, PartitionVersion};

    use super::*;
    use crate::annotation::Annotation;
    use crate::distributed::tests::{physical, plans};
    use crate::distributed::tracking::{Changes, Tracking, WorkerRevision};
    use crate::distributed::trailer::Failure;
    use crate::error::QueryError;
    use crate::exec::QueryReport;
    use crate::exec::operator_exec::OperatorExec;
    use crate::exec::{OperatorStats, OperatorTotals, ReadId};
    use crate::functions::{FunctionAnnotation, Severity};
    use crate::read_unit::tests::unit;
    use crate::source::{Revision, SelectRequest, TrackedRange};
    use crate::value::HistogramSample;

    /// The fuzzer's seed inputs, one per line, escaped as for printf's `%b`.
    const SEEDS: &str = include_str!("../../../tests/fuzz/seeds/query_part.txt");

    /// Expressions that together use every operator.
    const EXPRESSIONS: &[&str] = &[
        "topk by (a) (2, sum by (a, b) (rate({x=~\"a.*\"}[5m] offset 1m)) + 3) * on (a) group_left (b) clamp_max(y @ 7, 1)",
        "histogram_quantile(0.9, sum without (i) (increase(h[1m]))) or label_replace(x, \"a\", \"$1\", \"b\", \"(.*)\")",
        "absent(x{a!=\"b\"}) and count_values(\"v\", stddev_over_time(x[5m:30s])) unless -sort(x)",
        "quantile(0.5, x) / ignoring (a) fill_left (0) label_join(y, \"a\", \",\", \"b\", \"c\") > bool 1",
        "x + vector(scalar(x) ^ time()) % hour(timestamp(x)) + limit_ratio(0.5, x)",
    ];

    fn operators(plan: &Arc<dyn ExecutionPlan>, found: &mut Vec<Vec<u8>>) {
        if let Some(operator) = plan.downcast_ref::<OperatorExec>() {
            found.push(tagged(0, Node::Operator(operator.operator().clone()).to_versioned_bytes()));
        }
        plan.children().into_iter().for_each(|input| operators(input, found));
    }

    fn tagged(kind: u8, bytes: Vec<u8>) -> Vec<u8> {
        [vec![kind], bytes].concat()
    }

    /// Returns encoded examples of every message type.
    fn examples() -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        for text in EXPRESSIONS {
            let parsed = parse_expr(text, &ParserOptions::ALL).unwrap_or_else(|error| panic!("{text}: {error:?}"));
            let time = EvalTime::Range { start_ms: 0, end_ms: 60_000, step_ms: 30_000 };
            let (plan, grid) = plans(&parsed, time).unwrap_or_else(|| panic!("{text} has a plan"));
            operators(&physical(&plan, grid), &mut found);
        }
        let note = FunctionAnnotation { severity: Severity::Info, text: "so".into(), argument: 1, monotonicity: None };
        let report = QueryReport {
            annotations: vec![Annotation { note, span: Span { start: 3, end: 900 } }],
            samples_per_step: vec![0, 300],
            operators: vec![OperatorStats { given: OperatorTotals::default(), read: OperatorTotals::default() }],
            ..QueryReport::default()
        };
        let failed = StreamTrailer::Failed(Failure::from_error(QueryError::Timeout { phase: "query queue" }));
        found.extend([StreamTrailer::Done(report), failed].iter().map(|trailer| tagged(1, trailer.to_bytes())));

        let tenant = TenantId::anonymous();
        let revision = Revision::Partitions(Arc::new(vec![(unit(0), PartitionVersion { head: 1, files: 2 })]));
        let worker_revision = WorkerRevision { incarnation: u64::MAX, revision };
        let tracked = TrackedRange { tenant: tenant.clone(), units: vec![unit(0), unit(7)], until_ms: -3 };
        let matchers = vec![Matcher::equal("a", "b")];
        let range = TimeRange::new(1, 2);
        let request = SelectRequest {
            tenant,
            matchers,
            range,
            newest_only: true,
            totals_only: false,
            start_timestamps: true,
            downsampling: None,
        };
        let tracking = Some(Tracking { tracked, since: Some(worker_revision.clone()) });
        let read = ReadId { high: 1, low: 2 };
        let prepare = WorkerRequest::Prepare { read, layout_epoch: 3, tracking, probes: Vec::new() };
        let estimate = WorkerRequest::Estimate { request, units: vec![unit(3)] };
        found.extend([prepare, estimate].iter().map(|request| tagged(2, worker_request::encode(request))));
        let changes = Some(Changes { worker_revision, changed: vec![TimeRange::ALL] });
        let prepared = WorkerResponse::Prepared { changes, are_empty: vec![true, false] };
        let estimated = WorkerResponse::Estimated(Estimate { series: 1, samples: 2, bytes: 3 });
        found.extend([prepared, estimated].iter().map(|response| tagged(3, worker_request::encode(response))));

        let histogram = FloatHistogram { counter_reset_hint: CounterResetHint::Gauge, ..FloatHistogram::default() };
        let series = Series {
            labels: LabelSet::from_pairs([("a", "b")]),
            samples: vec![Sample { ts: -1, value: 0.5 }],
            histograms: vec![HistogramSample { ts: 1, histogram: Arc::new(histogram) }],
            ..Series::default()
        };
        found.push(tagged(4, series.to_bytes()));
        found.sort();
        found.dedup();
        found
    }

    fn escaped(bytes: &[u8]) -> String {
        let escape = |byte: &u8| match byte {
            b'\\' => "\\\\".to_owned(),
            byte if byte.is_ascii_graphic() || *byte == b' ' => char::from(*byte).to_string(),
            byte => format!("\\0{byte:03o}"),
        };
        bytes.iter().map(escape).collect()
    }

    #[test]
    fn the_fuzz_seeds_match_the_current_encoding() {
        let seeds: Vec<String> = examples().iter().map(|bytes| escaped(bytes)).collect();
        assert!(SEEDS.lines().eq(&seeds), "tests/fuzz/seeds/query_part.txt should be\n{}\n", seeds.join("\n"));
    }

    #[test]
    fn bytes_that_are_damaged_are_refused_or_are_something_else() {
        for bytes in examples() {
            assert!(read(&bytes), "{bytes:?}");
            for at in 0..bytes.len() {
                assert!(!read(&bytes[..at]));
                for bit in 0..8 {
                    let mut damaged = bytes.clone();
                    damaged[at] ^= 1 << bit;
                    read(&damaged);
                }
                // Insert a length that exceeds the input, and the largest possible number.
                for long in [&[0xff, 0xff, 0xff, 0x7f][..], &[0xff; 9]] {
                    read(&[&bytes[..at], long, &bytes[at..]].concat());
                    read(&[&bytes[..at], long].concat());
                }
            }
        }
    }
}
