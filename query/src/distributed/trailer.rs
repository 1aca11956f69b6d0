//! The trailer that a fragment sends at the end of each stream: its outcome, annotations and statistics.

use pharos_memory::MemoryError;
use pharos_model::PartitionId;
use pharos_storage::select::ReadError;

use crate::error::QueryError;
use crate::exec::context::PHASES;
use crate::exec::{MatchRecord, OperatorStats, OperatorTotals, QueryReport};
use crate::fetch_limits::{FetchLimitError, Fetched};
use crate::placement::{WorkerId, WorkerUnits};
use crate::plan::PlanEstimate;
use crate::value::ReusedSamples;
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

/// The outcome of a stream of rows. A stream that ends without a trailer was truncated.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum StreamTrailer {
    Done(QueryReport),
    Failed(Failure),
    /// The stream is complete, and the second field is the resolution of the coarsest data file that was read. This
    /// variant is sent only to coordinators that allow downsampled reads.
    Downsampled(QueryReport, i64),
    /// Like `Downsampled`, with what the fragment has fetched since its last trailer. Sent only if its scope limits that.
    Counted(QueryReport, i64, Fetched),
    /// Precedes the outcome of a fragment with a broadcast join, any number of times.
    Matches(MatchRecord),
    /// Like `Counted`, with the samples that were reused. Sent only if there are any.
    Reusing(QueryReport, i64, Fetched, ReusedSamples),
}

/// The wire form of a [`QueryError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Execution(String),
    Timeout(Phase),
    Canceled(Phase),
    TooManySamples(Phase),
    MemoryLimit(usize),
    /// A failure of the worker, not of the query.
    Broken(String),
    /// Other queries have exhausted the worker's memory budget, whose size in bytes is given.
    Busy(usize),
    /// Sent only for a fragment with a scope.
    FetchLimit(FetchLimitError),
    OutdatedLayout,
    /// The worker cannot read its replica of this partition now.
    UnreadableReplica(PartitionId, String),
    /// The request needs more than this many bytes, which is the worker's limit for one request.
    TooMuch(usize),
}

/// The name of the query phase in which a timeout, a cancellation or a limit occurred. It is one of [`PHASES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Phase(&'static str);

impl Failure {
    pub(super) fn from_error(error: QueryError) -> Self {
        match error {
            QueryError::OutdatedLayout { .. } => Self::OutdatedLayout,
            QueryError::Read(ReadError::Elsewhere { partition, .. }) => {
                Self::UnreadableReplica(partition, error.to_string())
            }
            QueryError::Memory(MemoryError::TooMuch { limit_bytes }) => Self::TooMuch(limit_bytes),
            QueryError::Parse(text) | QueryError::Execution(text) | QueryError::RemoteStore(text) => {
                Self::Execution(text)
            }
            QueryError::Timeout { phase } => Self::Timeout(Phase(phase)),
            QueryError::Canceled { phase } => Self::Canceled(Phase(phase)),
            QueryError::TooManySamples { phase } => Self::TooManySamples(Phase(phase)),
            QueryError::MemoryLimit { limit_bytes } => Self::MemoryLimit(limit_bytes),
            QueryError::Memory(MemoryError::Busy { limit_bytes }) => Self::Busy(limit_bytes),
            QueryError::FetchLimit(error) => Self::FetchLimit(error),
            // All remaining errors are failures of the worker, not of the query.
            broken => Self::Broken(broken.to_string()),
        }
    }

    /// Converts the failure back into a query error. Errors of the query look as if it had run locally. Only failures
    /// of the worker itself name the worker.
    pub(super) fn of(self, worker: &WorkerId) -> QueryError {
        match self {
            Self::Execution(text) => QueryError::Execution(text),
            Self::Timeout(Phase(phase)) => QueryError::Timeout { phase },
            Self::Canceled(Phase(phase)) => QueryError::Canceled { phase },
            Self::TooManySamples(Phase(phase)) => QueryError::TooManySamples { phase },
            Self::MemoryLimit(limit_bytes) => QueryError::MemoryLimit { limit_bytes },
            Self::FetchLimit(error) => error.into(),
            Self::Broken(reason) => QueryError::Worker { worker: worker.clone(), reason },
            Self::Busy(limit_bytes) => MemoryError::Busy { limit_bytes }.into(),
            Self::TooMuch(limit_bytes) => MemoryError::TooMuch { limit_bytes }.into(),
            Self::OutdatedLayout => QueryError::OutdatedLayout { worker: Some(worker.clone()) },
            Self::UnreadableReplica(partition, reason) => {
                QueryError::UnreadableReplica { worker: worker.clone(), partition, reason }
            }
        }
    }
}

wire_struct!(QueryReport { annotations, samples_read, samples_peak, samples_per_step, operators });
wire_struct!(ReusedSamples { total, per_step });
wire_struct!(MatchRecord { join, duplicate, results });
wire_struct!(OperatorStats { given, read });
wire_struct!(OperatorTotals { figures, seconds });
wire_struct!(PlanEstimate { series, samples, bytes });
wire_enum!(StreamTrailer {
    0 = Done(report),
    1 = Failed(failure),
    2 = Downsampled(report, resolution_ms),
    3 = Counted(report, resolution_ms, fetched),
    4 = Matches(record),
    5 = Reusing(report, resolution_ms, fetched, reused),
});
wire_enum!(Failure {
    0 = Execution(text),
    1 = Timeout(phase),
    2 = Canceled(phase),
    3 = TooManySamples(phase),
    4 = MemoryLimit(limit_bytes),
    5 = Broken(reason),
    6 = Busy(limit_bytes),
    7 = FetchLimit(error),
    8 = OutdatedLayout,
    9 = UnreadableReplica(partition, reason),
    10 = TooMuch(limit_bytes),
});
wire_struct!(WorkerUnits { worker, units });

impl WireFormat for Phase {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.to_owned().encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let text = String::decode(bytes)?;
        let unknown = || WireError::Invalid { kind: "phase", reason: format!("`{text}` is not known") };
        PHASES.into_iter().find(|phase| *phase == text).map(Self).ok_or_else(unknown)
    }
}

impl WireFormat for PartitionId {
    fn encode(&self, out: &mut Vec<u8>) {
        usize::from(self.0).encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let id = u16::try_from(usize::decode(bytes)?);
        id.map(Self).map_err(|error| WireError::Invalid { kind: "partition", reason: error.to_string() })
    }
}

impl WireFormat for WorkerId {
    fn encode(&self, out: &mut Vec<u8>) {
        self.as_str().to_owned().encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let name = String::decode(bytes)?;
        Self::new(&name).map_err(|error| WireError::Invalid { kind: "worker", reason: error.to_string() })
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::Span;

    use super::*;
    use crate::annotation::Annotation;
    use crate::functions::function_annotation::Monotonicity;
    use crate::functions::{FunctionAnnotation, Severity};

    #[test]
    fn a_report_comes_back_as_it_was_sent() {
        let monotonicity = Some(Monotonicity::at(-5, 0.5, f64::INFINITY, 0.1));
        let note =
            FunctionAnnotation { severity: Severity::Info, text: "PromQL info: so".into(), argument: 1, monotonicity };
        let given = OperatorTotals { figures: PlanEstimate { series: 1, samples: 2, bytes: 1 << 40 }, seconds: 0.25 };
        let report = QueryReport {
            annotations: vec![Annotation { note, span: Span { start: 3, end: 900 } }],
            samples_read: 12,
            samples_peak: 1 << 40,
            samples_per_step: vec![0, 7, 300],
            operators: vec![OperatorStats { given, read: OperatorTotals::default() }],
        };
        let trailer = StreamTrailer::Done(report);
        assert_eq!(StreamTrailer::from_bytes(&trailer.to_bytes()), Ok(trailer));
    }

    #[test]
    fn a_record_of_matches_has_its_kept_bytes() {
        let record = MatchRecord { join: 2, duplicate: Some((7, "no".into())), results: vec![9_u8, 8].into() };
        let kept = b"\x04\x02\x01\x07\x02no\x02\x09\x08";
        assert_eq!(StreamTrailer::Matches(record.clone()).to_bytes(), kept);
        assert_eq!(StreamTrailer::from_bytes(kept), Ok(StreamTrailer::Matches(record)));
    }

    #[test]
    fn reused_samples_have_their_kept_bytes() {
        let reused = ReusedSamples { total: 3, per_step: vec![0, 3] };
        let trailer = StreamTrailer::Reusing(QueryReport::default(), 0, Fetched::default(), reused);
        let kept = b"\x05\0\0\0\0\0\0\0\0\x03\x02\0\x03";
        assert_eq!(trailer.to_bytes(), kept);
        assert_eq!(StreamTrailer::from_bytes(kept), Ok(trailer));
    }

    #[test]
    fn a_failure_that_callers_inspect_has_its_kept_bytes_and_keeps_its_type() {
        let worker = WorkerId::new("w").unwrap();
        let received = |error: QueryError, kept: &[u8]| {
            assert_eq!(Failure::from_error(error).to_bytes(), kept);
            Failure::from_bytes(kept).unwrap().of(&worker)
        };

        let outdated = received(QueryError::OutdatedLayout { worker: None }, b"\x08");
        assert!(matches!(outdated, QueryError::OutdatedLayout { worker: Some(_) }), "{outdated:?}");

        let behind = ReadError::Elsewhere { partition: PartitionId(17), reason: "slow".into() };
        let behind = received(behind.into(), b"\x09\x11\x32partition 17 cannot be read on this node now: slow");
        assert!(matches!(behind, QueryError::UnreadableReplica { partition: PartitionId(17), .. }), "{behind:?}");

        let too_much = received(MemoryError::TooMuch { limit_bytes: 7 }.into(), b"\x0a\x07");
        assert!(matches!(too_much, QueryError::Memory(MemoryError::TooMuch { limit_bytes: 7 })), "{too_much:?}");
    }

    #[test]
    fn the_querys_own_errors_come_back_as_if_they_had_happened_here() {
        let worker = WorkerId::new("w").unwrap();
        let errors = [
            QueryError::Execution("vector cannot contain metrics with the same labelset".into()),
            QueryError::Timeout { phase: "expression evaluation" },
            QueryError::Canceled { phase: "query queue" },
            QueryError::TooManySamples { phase: "query execution" },
            QueryError::MemoryLimit { limit_bytes: 7 },
            MemoryError::Busy { limit_bytes: 7 }.into(),
            MemoryError::TooMuch { limit_bytes: 7 }.into(),
        ];
        for error in errors {
            let sent = StreamTrailer::Failed(Failure::from_error(error.clone())).to_bytes();
            let StreamTrailer::Failed(failure) = StreamTrailer::from_bytes(&sent).unwrap() else { panic!("a failure") };
            assert_eq!(failure.of(&worker).to_string(), error.to_string());
        }
        let broken = Failure::from_error(QueryError::Internal("a bug".into())).of(&worker);
        assert_eq!(broken.to_string(), "worker w: unexpected error: a bug");
    }
}
