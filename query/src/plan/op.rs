//! The operators of a plan as plain data. They are comparable and hashable, so that equal subtrees can be found.

use std::hash::{Hash, Hasher};

use bytes::Bytes;
use pharos_model::{LabelSet, Matcher};
use pharos_promql::FunctionId;
use pharos_promql::ast::{BinaryOp, Cardinality};

use super::RawRange;
use super::names::{NameRule, is_metadata_label_bytes};
use super::time::{SubqueryWindow, TimeShift};
use crate::functions::{FunctionError, HistogramStat, LabelKernel, RangeFunction, Selection};

/// A float that is compared and hashed by its bits.
#[derive(Clone, Copy, Debug)]
pub struct FloatBits(pub f64);

/// The operation of a plan node. The comment on each variant lists its inputs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Op {
    /// A scalar that is the same at each step. It has no input.
    Constant(FloatBits),
    /// The evaluation time in seconds, as a scalar. It has no input.
    Time,
    /// A scalar with precomputed values, one per step. It has no input, and lowering never produces it. It replaces a
    /// scalar subexpression in a plan that is sent to workers.
    Values(Vec<FloatBits>),
    /// An empty vector. It has no input.
    Empty,
    /// Reads series from storage. Its inputs are the scalars that the range function's parameters refer to.
    Scan(Scan),
    /// Returns the raw samples in a window, packed into one row per series. It has no input.
    Raw { selector: Selector, range: RawRange },
    /// Applies a range function to the rows of a subquery. Its inputs are the inner plan, then the scalars that the
    /// parameters refer to.
    RangeOverSubquery { window: SubqueryWindow, call: RangeCall, names: NameRule },
    /// Applies a function to each row independently. Its inputs are a vector, then the scalar arguments.
    Map { function: MapFunction, params: Vec<Param>, names: NameRule },
    /// Changes the labels of its input vector, but not the values.
    Relabel(Relabel),
    /// Merges the rows of its input vector that have the same label set. Two values at the same step are an error. If
    /// `strict` is set, any two rows with the same label set are an error.
    Merge { strict: bool },
    /// Applies an operator or function to its two scalar inputs.
    ScalarBinary(ScalarFunction),
    /// `scalar(v)`. Returns the input vector's value at steps that have exactly one, and NaN at all others.
    ScalarOf,
    /// `vector(s)`. Converts its scalar input into a vector.
    VectorOf,
    /// Aggregates its input vector by group, as `sum` and `avg` do.
    Aggregate { kind: AggregateKind, grouping: Grouping },
    /// Selects rows of each group, as `topk` does. Its inputs are a vector, and the scalar that `k` may refer to.
    /// `whole` is the span of the aggregation in the query text.
    AggregateK { kind: TopKKind, grouping: Grouping, k: Param, whole: pharos_promql::Span },
    /// The `quantile` aggregation. Its inputs are a vector, and the scalar that `phi` may refer to. `vector` is the
    /// span of the vector in the query text.
    Quantile { grouping: Grouping, phi: Param, vector: pharos_promql::Span },
    /// `count_values`. Returns one row for each distinct value in a group of its input vector.
    CountValues { grouping: Grouping, label: String },
    /// An arithmetic or comparison operator between two vectors. Its inputs are the left and the right operand.
    Match { op: BinaryOp, matching: Matching, return_bool: bool, names: NameRule },
    /// A [`Self::Match`] that runs where the rows of its "many" side are, which is its first input. The second input is
    /// the "one" side, until the coordinator has evaluated that and put its rows into `one`. The output is valid only
    /// after a [`Self::CheckMatches`] that lists `id`. Lowering produces neither.
    BroadcastMatch { op: BinaryOp, matching: Matching, return_bool: bool, names: NameRule, id: usize, one: Bytes },
    /// Fails as the listed broadcast joins below it would on a single node, and otherwise merges the rows of its input
    /// that have the same labels. The joins are in the order of their evaluation.
    CheckMatches(Vec<(usize, Cardinality)>),
    /// `and`, `or` or `unless`. Its inputs are the left and the right operand.
    Set { op: SetOp, grouping: Grouping },
    /// A histogram function such as `histogram_quantile`. Its inputs are a vector of buckets, then the scalar
    /// arguments.
    Histogram { call: HistogramCall, params: Vec<Param>, names: NameRule, arg_spans: Vec<pharos_promql::Span> },
    /// `absent`. Returns one row that is present at the steps where no row of its input vector is.
    Absent { labels: LabelSet },
    /// `info`. Its inputs are a vector, and the sample timestamps of the info metrics.
    Info(InfoCall),
    /// Orders the rows of its input vector in an instant query.
    Sort(SortBy),
    /// Evaluates its input at the first step only, and repeats the result at every step.
    Repeat,
    /// Marks its input as a subplan that also occurs elsewhere in the plan and is evaluated once for all occurrences.
    Share(SharedPlan),
    /// The series that the sources of a view have returned for the fetch `index`, as far as they satisfy `filter`. It has
    /// no input, and is never sent to a worker.
    Sources { index: usize, filter: Vec<Matcher> },
}

/// One consumer of a shared subplan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SharedPlan {
    /// The ID of the shared subplan, which is the same for all of its consumers.
    pub id: u32,
    /// The zero-based index of this consumer among `consumers`.
    pub consumer: u32,
    pub consumers: u32,
    /// The number of times that the subplan occurs in the query text. Statistics count every occurrence.
    pub written: u32,
}

/// The series to read, and the time shift at which to read them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Selector {
    pub matchers: Vec<Matcher>,
    pub shift: TimeShift,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Scan {
    pub selector: Selector,
    pub read: Read,
    pub names: NameRule,
    /// Whether only the count and sum of native histograms are used, so that their buckets can be dropped.
    pub totals_only: bool,
}

/// The value that a scan computes from a series' samples at each step.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Read {
    /// The newest sample within the lookback window.
    Instant { lookback_ms: i64 },
    /// The timestamp of the newest sample, in seconds.
    SampleTime { lookback_ms: i64 },
    /// Like `SampleTime`, but a native histogram is passed through, so that `info` can reject it.
    FloatTime { lookback_ms: i64 },
    /// The start timestamp of the newest sample, in seconds.
    StartTime { lookback_ms: i64 },
    /// The value interpolated between the samples around the step.
    Smoothed { lookback_ms: i64 },
    /// A range function fused into the scan.
    Range { range_ms: i64, selection: Selection, lookback_ms: i64, call: RangeCall },
}

impl Read {
    /// Returns whether the result depends on start timestamps.
    pub fn looks_at_start_timestamps(&self) -> bool {
        match self {
            Self::StartTime { .. } => true,
            Self::Range { call, .. } => call.function.knows_start_timestamps(),
            Self::Instant { .. } | Self::SampleTime { .. } | Self::FloatTime { .. } | Self::Smoothed { .. } => false,
        }
    }
}

/// A range function with its scalar arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RangeCall {
    pub function: RangeFunction,
    pub params: Vec<Param>,
    /// The span of each argument of the call, for use in annotations.
    pub arg_spans: Vec<pharos_promql::Span>,
}

/// A scalar argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Param {
    Constant(FloatBits),
    /// The argument is computed by the plan node's input with this index.
    Input(usize),
}

/// A function of one row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MapFunction {
    Negate,
    /// A math function of the value, with its scalar arguments.
    Math(FunctionId),
    Date(DatePart),
    /// `timestamp()` of anything other than a selector, which returns the evaluation time.
    EvaluationTime,
    /// A statistic of native histograms. Floats have no result.
    HistogramStat(HistogramStat),
    /// A binary operator with a scalar on one side.
    WithScalar {
        op: BinaryOp,
        scalar_left: bool,
        return_bool: bool,
    },
}

/// A field of a date. The input value is interpreted as Unix seconds in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DatePart {
    DayOfMonth,
    DayOfWeek,
    DayOfYear,
    DaysInMonth,
    Hour,
    Minute,
    Month,
    Year,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Relabel {
    /// `label_replace(v, destination, replacement, source, pattern)`.
    Replace { destination: String, replacement: String, source: String, pattern: String },
    /// `label_join(v, destination, separator, sources...)`.
    Join { destination: String, separator: String, sources: Vec<String> },
}

/// A function of two scalars.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ScalarFunction {
    Operator(BinaryOp),
    MinOf,
    MaxOf,
}

/// Aggregations with a fixed-size state, which can therefore run in parallel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AggregateKind {
    Sum,
    Avg,
    Count,
    Min,
    Max,
    Group,
    Stddev,
    Stdvar,
}

/// Aggregations that keep some of their input rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TopKKind {
    Topk,
    Bottomk,
    Limitk,
    LimitRatio,
}

/// A `by (labels)`, `without (labels)`, `on (labels)` or `ignoring (labels)` clause. The labels are sorted and unique.
/// `without` also excludes the metric name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grouping {
    pub without: bool,
    pub labels: Vec<String>,
}

/// The vector matching of an arithmetic or comparison operator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Matching {
    pub card: Cardinality,
    pub on: Grouping,
    /// Labels copied from the "one" side.
    pub include: Vec<String>,
    pub fill_left: Option<FloatBits>,
    pub fill_right: Option<FloatBits>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SetOp {
    And,
    Or,
    Unless,
}

/// A function of a classic histogram's buckets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum HistogramCall {
    /// `histogram_quantile`, whose parameter is the quantile.
    Quantile,
    /// `histogram_quantiles`, whose parameters are the quantiles. Each quantile gets its own row, distinguished by
    /// `label`.
    Quantiles { label: String },
    /// `histogram_fraction`, whose parameters are the lower and the upper bound.
    Fraction,
}

/// The arguments of `info(v, {selector})`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InfoCall {
    /// Matchers on the names of info metrics. Input series that match them are left unchanged.
    pub names: Vec<Matcher>,
    /// Matchers on other labels. If there are any, only the labels that they name are copied.
    pub labels: Vec<Matcher>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SortBy {
    Value { descending: bool },
    Labels { names: Vec<String>, descending: bool },
}

impl Op {
    /// Returns the operator with all text positions cleared, so that it can be compared with others.
    pub fn without_positions(&self) -> Self {
        let nowhere = pharos_promql::Span::default();
        let mut op = self.clone();
        match &mut op {
            Self::Scan(scan) => {
                if let Read::Range { call, .. } = &mut scan.read {
                    call.arg_spans.clear();
                }
            }
            Self::RangeOverSubquery { call: RangeCall { arg_spans, .. }, .. } | Self::Histogram { arg_spans, .. } => {
                arg_spans.clear();
            }
            Self::AggregateK { whole, .. } => *whole = nowhere,
            Self::Quantile { vector, .. } => *vector = nowhere,
            _ => {}
        }
        op
    }
}

impl PartialEq for FloatBits {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for FloatBits {}

impl Hash for FloatBits {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.to_bits().hash(state);
    }
}

impl Relabel {
    /// Validates the arguments and returns the kernel that applies them.
    pub fn kernel(&self) -> Result<LabelKernel, FunctionError> {
        match self {
            Self::Replace { destination, replacement, source, pattern } => {
                LabelKernel::replace(destination, replacement, source, pattern)
            }
            Self::Join { destination, separator, sources } => LabelKernel::join(destination, separator, sources),
        }
    }
}

impl Grouping {
    pub fn by(labels: &[String]) -> Self {
        Self::new(false, labels)
    }

    pub fn new(without: bool, labels: &[String]) -> Self {
        let mut labels = labels.to_vec();
        labels.sort();
        labels.dedup();
        Self { without, labels }
    }

    /// Returns whether a label is part of the group key.
    pub fn keeps(&self, name: &str) -> bool {
        self.keeps_bytes(name.as_bytes())
    }

    pub(crate) fn keeps_bytes(&self, name: &[u8]) -> bool {
        let listed = self.lists(name);
        if self.without { !listed && !is_metadata_label_bytes(name) } else { listed }
    }

    pub(crate) fn lists(&self, name: &[u8]) -> bool {
        // Most names differ in length, so a test for equality is far cheaper than a step of a binary search.
        const LINEAR_SEARCH_MAX: usize = 16;
        if self.labels.len() <= LINEAR_SEARCH_MAX {
            return self.labels.iter().any(|label| label.as_bytes() == name);
        }
        self.labels.binary_search_by(|label| label.as_bytes().cmp(name)).is_ok()
    }

    /// Sets `key` to the canonical bytes of the labels in the group key.
    pub fn key_of(&self, labels: &[u8], key: &mut Vec<u8>) {
        key.clear();
        if !self.without && self.labels.is_empty() {
            return;
        }
        pharos_model::labels::push_filtered(key, labels, |name| self.keeps_bytes(name));
    }
}
