//! The wire format of index queries and their results between nodes. Floats are sent as their bits, because JSON has no
//! NaN.

use std::collections::BTreeMap;
use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Arc;

use pharos_memory::{Account, MemoryError};
use pharos_model::histogram::{CounterResetHint, Span};
use pharos_model::{Exemplar, FloatHistogram, LabelSet, Matcher, PartitionId, TenantId, TimeRange};
use pharos_query::QueryError;
use pharos_query::distributed::WorkerId;
use pharos_replica::local_partitions::{LayoutVersion, LocalPartitions, Unconfirmed};
use pharos_replica::peer_request;
use pharos_storage::index::stats::{DistinctValues, IndexStats, LabelValues};
use pharos_storage::manifest::MatcherText;
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};

use super::{IndexQuery, IndexRequest, IndexResult, Newest, NewestValue, OfSeries, run_index_query};
use crate::read::head_stats::HeadStats;
use crate::read::label_counts::LabelCounts;

/// An index query for another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireRequest {
    what: IndexQuery,
    tenant: String,
    matcher_sets: Vec<Vec<MatcherText>>,
    start_ms: i64,
    end_ms: i64,
    limit: usize,
    partitions: Vec<u16>,
    /// The epoch of the tenant registry in which the partitions were chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    layout_epoch: Option<NonZeroU64>,
    /// The newest era that was known then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    era: Option<NonZeroUsize>,
    #[serde(default, skip_serializing_if = "Unconfirmed::is_empty")]
    unconfirmed: Unconfirmed,
}
peer_request!(WireRequest: Download(Find) -> FindResponse);

/// The response to an index query, which can also be an error.
pub(crate) type FindResponse = Result<Vec<WireIndexResult>, FindFailure>;

/// The reason why an index query failed.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum FindFailure {
    Text(String),
    /// The node's memory budget, of this many bytes, is in use by other requests.
    Busy {
        memory_busy: usize,
    },
    /// The query needs more than this many bytes, which is the node's limit per request.
    TooMuch {
        memory_max: usize,
    },
    OutdatedLayout {
        outdated_layout: bool,
    },
    /// The node cannot read its replica of this partition now.
    UnreadableReplica {
        unreadable_partition: u16,
        reason: String,
    },
}

/// The wire format of `IndexResult`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WireIndexResult {
    Texts(Vec<String>),
    Series(Vec<WireLabels>),
    Exemplars(Vec<(WireLabels, Vec<WireExemplar>)>),
    HeadStats(WireStats),
    LabelCounts(LabelCounts),
    StoredBytes(BTreeMap<String, u64>),
    Newest(Vec<(WireLabels, i64, WireValue)>),
}

type WireLabels = Vec<(String, String)>;
type WireCounts = Vec<(String, u64)>;
/// An exemplar's labels, value and timestamp.
type WireExemplar = (WireLabels, u64, i64);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WireValue {
    Float(u64),
    Histogram(WireHistogram),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct WireHistogram {
    hint: u8,
    schema: i32,
    /// The zero threshold, zero count, count and sum.
    numbers: [u64; 4],
    positive_spans: Vec<(i32, u32)>,
    negative_spans: Vec<(i32, u32)>,
    positive_buckets: Vec<u64>,
    negative_buckets: Vec<u64>,
    custom_values: Vec<u64>,
}

const HINTS: [CounterResetHint; 4] = [
    CounterResetHint::Unknown,
    CounterResetHint::CounterReset,
    CounterResetHint::NotCounterReset,
    CounterResetHint::Gauge,
];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireStats {
    series: usize,
    label_pairs: usize,
    chunks: usize,
    min_ts: Option<i64>,
    max_ts: Option<i64>,
    series_by_metric: WireCounts,
    values_by_label: WireCounts,
    value_bytes_by_label: WireCounts,
    series_by_pair: WireCounts,
    /// For each label, its name, its number of values and the hashes of some of them.
    label_values: Vec<(String, u64, Vec<u64>)>,
}

impl WireRequest {
    pub(crate) fn new(what: &IndexQuery, request: &IndexRequest, partitions: &[PartitionId]) -> Self {
        let texts = |matchers: &Vec<Matcher>| matchers.iter().map(MatcherText::from).collect();
        Self {
            what: what.clone(),
            tenant: request.tenant.as_str().to_owned(),
            matcher_sets: request.matcher_sets.iter().map(texts).collect(),
            start_ms: request.range.start_ms,
            end_ms: request.range.end_ms,
            limit: request.limit,
            partitions: partitions.iter().map(|partition| partition.0).collect(),
            layout_epoch: None,
            era: None,
            unconfirmed: request.outage.as_ref().map(|outage| outage.unconfirmed().clone()).unwrap_or_default(),
        }
    }

    pub(crate) fn chosen_in(self, LayoutVersion { epoch, era }: LayoutVersion) -> Self {
        Self { layout_epoch: NonZeroU64::new(epoch), era: NonZeroUsize::new(era), ..self }
    }

    fn read(self, memory: Arc<Account>) -> Result<(IndexQuery, IndexRequest, Vec<PartitionId>), String> {
        let compile = |matchers: Vec<MatcherText>| matchers.iter().map(MatcherText::compile).collect::<Result<_, _>>();
        let matcher_sets = self.matcher_sets.into_iter().map(compile).collect::<Result<_, _>>();
        let request = IndexRequest {
            tenant: TenantId::new(&self.tenant).map_err(|error| error.to_string())?,
            matcher_sets: matcher_sets.map_err(|error| error.to_string())?,
            range: TimeRange::new(self.start_ms, self.end_ms),
            limit: self.limit,
            memory,
            outage: None,
        };
        Ok((self.what, request, self.partitions.into_iter().map(PartitionId).collect()))
    }
}

/// Handles an index query from a peer. The results are charged to `memory`.
pub(crate) async fn respond(local: &LocalPartitions, wire: WireRequest, memory: Arc<Account>) -> FindResponse {
    let epoch = wire.layout_epoch.map_or(0, NonZeroU64::get);
    let version = LayoutVersion { epoch, era: wire.era.map_or(0, NonZeroUsize::get) };
    let unconfirmed = wire.unconfirmed.clone();
    let (what, request, partitions) = wire.read(memory).map_err(FindFailure::Text)?;
    let count = local.cluster.meta().topology().latest().placement.len();
    if let Some(unknown) = partitions.iter().find(|partition| usize::from(partition.0) >= count) {
        return Err(FindFailure::Text(format!("there is no partition {unknown}")));
    }
    let found = run_index_query(local, &what, &request, &partitions, &unconfirmed).await;
    let found = found.and_then(|found| {
        local
            .check_layouts(version, &partitions)
            .map(|()| found)
            .map_err(|_| QueryError::OutdatedLayout { worker: None })
    });
    let found = found.map_err(FindFailure::from_error)?;
    Ok(found.into_iter().map(WireIndexResult::from).collect())
}

impl FindFailure {
    fn from_error(error: QueryError) -> Self {
        if let Some(partition) = error.unreadable_replica() {
            return Self::UnreadableReplica { unreadable_partition: partition.0, reason: error.to_string() };
        }
        match error {
            QueryError::OutdatedLayout { .. } => Self::OutdatedLayout { outdated_layout: true },
            QueryError::Memory(MemoryError::Busy { limit_bytes }) => Self::Busy { memory_busy: limit_bytes },
            QueryError::Memory(MemoryError::TooMuch { limit_bytes }) => Self::TooMuch { memory_max: limit_bytes },
            error => Self::Text(error.to_string()),
        }
    }

    /// Converts the failure to a query error. Only failures of the node itself name the worker, so that another node
    /// can be tried.
    pub(crate) fn of(self, worker: WorkerId) -> QueryError {
        match self {
            Self::Text(reason) => QueryError::Worker { worker, reason },
            Self::Busy { memory_busy } => MemoryError::Busy { limit_bytes: memory_busy }.into(),
            Self::TooMuch { memory_max } => MemoryError::TooMuch { limit_bytes: memory_max }.into(),
            Self::OutdatedLayout { .. } => QueryError::OutdatedLayout { worker: Some(worker) },
            Self::UnreadableReplica { unreadable_partition, reason } => {
                QueryError::UnreadableReplica { worker, partition: PartitionId(unreadable_partition), reason }
            }
        }
    }
}

fn sent_labels(labels: &LabelSet) -> WireLabels {
    labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect()
}

fn labels(sent: &WireLabels) -> LabelSet {
    LabelSet::from_pairs(sent.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

impl From<IndexResult> for WireIndexResult {
    fn from(found: IndexResult) -> Self {
        match found {
            IndexResult::LabelCounts(counts) => Self::LabelCounts(counts),
            IndexResult::StoredBytes(by_metric) => Self::StoredBytes(by_metric),
            IndexResult::Texts(texts) => Self::Texts(texts.iter().map(str::to_owned).collect()),
            IndexResult::Series(series) => Self::Series(series.iter().map(sent_labels).collect()),
            IndexResult::Exemplars(found) => {
                let exemplar = |of: &Exemplar| (sent_labels(&of.labels), of.value.to_bits(), of.ts);
                let of_series =
                    |(labels, of): &OfSeries| (sent_labels(labels), of.iter().map(exemplar).collect::<Vec<_>>());
                Self::Exemplars(found.iter().map(of_series).collect())
            }
            IndexResult::HeadStats(HeadStats { index, chunks, min_ts, max_ts }) => Self::HeadStats(WireStats {
                series: index.series,
                label_pairs: index.label_pairs,
                chunks,
                min_ts,
                max_ts,
                series_by_metric: index.series_by_metric,
                values_by_label: index.values_by_label,
                value_bytes_by_label: index.value_bytes_by_label,
                series_by_pair: index.series_by_pair,
                label_values: index
                    .label_values
                    .into_iter()
                    .map(|label| (label.name, label.count, label.distinct.into_hashes()))
                    .collect(),
            }),
            IndexResult::Newest(found) => {
                let of_series =
                    |(labels, newest): &(LabelSet, Newest)| (sent_labels(labels), newest.ts, (&newest.value).into());
                Self::Newest(found.iter().map(of_series).collect())
            }
        }
    }
}

impl From<WireIndexResult> for IndexResult {
    fn from(sent: WireIndexResult) -> Self {
        match sent {
            WireIndexResult::LabelCounts(counts) => Self::LabelCounts(counts),
            WireIndexResult::StoredBytes(by_metric) => Self::StoredBytes(by_metric),
            WireIndexResult::Texts(texts) => Self::Texts(texts.iter().map(String::as_str).collect()),
            WireIndexResult::Series(series) => Self::Series(series.iter().map(labels).collect()),
            WireIndexResult::Exemplars(found) => {
                let exemplar = |(of, value, ts): &WireExemplar| Exemplar {
                    labels: labels(of),
                    value: f64::from_bits(*value),
                    ts: *ts,
                };
                let of_series = found.iter().map(|(of, list)| (labels(of), list.iter().map(exemplar).collect()));
                Self::Exemplars(of_series.collect())
            }
            WireIndexResult::HeadStats(sent) => Self::HeadStats(HeadStats {
                index: IndexStats {
                    series: sent.series,
                    label_pairs: sent.label_pairs,
                    series_by_metric: sent.series_by_metric,
                    values_by_label: sent.values_by_label,
                    value_bytes_by_label: sent.value_bytes_by_label,
                    series_by_pair: sent.series_by_pair,
                    label_values: sent
                        .label_values
                        .into_iter()
                        .map(|(name, count, hashes)| {
                            let distinct = DistinctValues::from_hashes(hashes);
                            LabelValues { name, count, distinct }
                        })
                        .collect(),
                },
                chunks: sent.chunks,
                min_ts: sent.min_ts,
                max_ts: sent.max_ts,
            }),
            WireIndexResult::Newest(found) => {
                let of_series = |(of, ts, value): &(WireLabels, i64, WireValue)| {
                    (labels(of), Newest { ts: *ts, value: value.into() })
                };
                Self::Newest(found.iter().map(of_series).collect())
            }
        }
    }
}

fn bits(values: &[f64]) -> Vec<u64> {
    values.iter().map(|value| value.to_bits()).collect()
}

fn numbers(bits: &[u64]) -> Vec<f64> {
    bits.iter().copied().map(f64::from_bits).collect()
}

fn sent_spans(spans: &[Span]) -> Vec<(i32, u32)> {
    spans.iter().map(|span| (span.offset, span.length)).collect()
}

fn spans(sent: &[(i32, u32)]) -> Vec<Span> {
    sent.iter().map(|&(offset, length)| Span { offset, length }).collect()
}

impl From<&NewestValue> for WireValue {
    fn from(value: &NewestValue) -> Self {
        let of = match value {
            NewestValue::Float(value) => return Self::Float(value.to_bits()),
            NewestValue::Histogram(of) => of,
        };
        Self::Histogram(WireHistogram {
            hint: HINTS.iter().position(|hint| *hint == of.counter_reset_hint).unwrap_or_default() as u8,
            schema: of.schema,
            numbers: [of.zero_threshold, of.zero_count, of.count, of.sum].map(f64::to_bits),
            positive_spans: sent_spans(&of.positive_spans),
            negative_spans: sent_spans(&of.negative_spans),
            positive_buckets: bits(&of.positive_buckets),
            negative_buckets: bits(&of.negative_buckets),
            custom_values: bits(&of.custom_values),
        })
    }
}

impl From<&WireValue> for NewestValue {
    fn from(sent: &WireValue) -> Self {
        let of = match sent {
            WireValue::Float(value) => return Self::Float(f64::from_bits(*value)),
            WireValue::Histogram(of) => of,
        };

        let [zero_threshold, zero_count, count, sum] = of.numbers.map(f64::from_bits);
        Self::Histogram(Arc::new(FloatHistogram {
            counter_reset_hint: HINTS.get(usize::from(of.hint)).copied().unwrap_or_default(),
            schema: of.schema,
            zero_threshold,
            zero_count,
            count,
            sum,
            positive_spans: spans(&of.positive_spans),
            negative_spans: spans(&of.negative_spans),
            positive_buckets: numbers(&of.positive_buckets),
            negative_buckets: numbers(&of.negative_buckets),
            custom_values: numbers(&of.custom_values),
        }))
    }
}

#[cfg(test)]
mod tests {
    use pharos_memory::{MemoryBudget, MemoryKind};
    use pharos_model::NodeId;
    use pharos_storage::select::ReadError;

    use super::*;
    use crate::read::workers::worker_of;

    fn memory() -> Arc<Account> {
        Arc::new(MemoryBudget::unlimited().account(MemoryKind::Metadata))
    }

    #[test]
    fn a_failure_has_its_kept_json_and_keeps_its_type() {
        let received = |error: QueryError, kept: &str| {
            assert_eq!(serde_json::to_string(&FindFailure::from_error(error)).unwrap(), kept);
            serde_json::from_str::<FindFailure>(kept).unwrap().of(worker_of(NodeId(1)))
        };

        let broken = received(QueryError::Internal("x".into()), r#""unexpected error: x""#);
        assert!(matches!(broken, QueryError::Worker { .. }), "{broken:?}");

        let outdated = received(QueryError::OutdatedLayout { worker: None }, r#"{"outdated_layout":true}"#);
        assert!(matches!(outdated, QueryError::OutdatedLayout { worker: Some(_) }), "{outdated:?}");

        let behind = ReadError::Elsewhere { partition: PartitionId(17), reason: "slow".into() };
        let kept = r#"{"unreadable_partition":17,"reason":"partition 17 cannot be read on this node now: slow"}"#;
        let behind = received(behind.into(), kept);
        assert!(matches!(behind, QueryError::UnreadableReplica { partition: PartitionId(17), .. }), "{behind:?}");

        for (error, kept) in [
            (MemoryError::Busy { limit_bytes: 7 }, r#"{"memory_busy":7}"#),
            (MemoryError::TooMuch { limit_bytes: 8 }, r#"{"memory_max":8}"#),
        ] {
            assert!(matches!(received(error.into(), kept), QueryError::Memory(same) if same == error), "{kept}");
        }
    }

    fn there_and_back(found: IndexResult) -> IndexResult {
        let sent = serde_json::to_string(&WireIndexResult::from(found)).unwrap();
        serde_json::from_str::<WireIndexResult>(&sent).unwrap().into()
    }

    #[test]
    fn a_request_round_trips() {
        let matchers = vec![Matcher::new(pharos_model::MatchOp::NotRegex, "a", "b.*").unwrap()];
        let request = IndexRequest {
            tenant: TenantId::new("t").unwrap(),
            matcher_sets: vec![matchers, Vec::new()],
            range: TimeRange::new(-5, i64::MAX),
            limit: usize::MAX,
            memory: memory(),
            outage: None,
        };
        let what = IndexQuery::LabelValues("x".into());
        let sent = serde_json::to_string(&WireRequest::new(&what, &request, &[PartitionId(7)])).unwrap();
        let (came, read, partitions) = serde_json::from_str::<WireRequest>(&sent).unwrap().read(memory()).unwrap();
        assert_eq!((came, partitions), (what, vec![PartitionId(7)]));
        assert_eq!((read.tenant, read.range, read.limit), (request.tenant, request.range, request.limit));
        assert_eq!(format!("{:?}", read.matcher_sets), format!("{:?}", request.matcher_sets));
    }

    #[test]
    fn responses_round_trip() {
        let labels = LabelSet::from_pairs([("__name__", "a\"b"), ("x", "ä")]);
        let histogram = FloatHistogram {
            counter_reset_hint: CounterResetHint::Gauge,
            schema: 3,
            zero_count: 0.1,
            count: f64::INFINITY,
            sum: f64::NAN,
            positive_spans: vec![Span { offset: -2, length: 2 }],
            positive_buckets: vec![0.1, 1e300],
            ..FloatHistogram::default()
        };
        let newest = |value| (labels.clone(), Newest { ts: -1, value });
        let exemplar = Exemplar { labels: labels.clone(), value: f64::NAN, ts: 3 };
        let counts = vec![("n".to_owned(), u64::MAX)];
        let label_values =
            vec![LabelValues { name: "n".into(), count: 2, distinct: DistinctValues::from_hashes(vec![3, u64::MAX]) }];
        let index = IndexStats { series: 3, series_by_pair: counts, label_values, ..IndexStats::default() };
        for found in [
            IndexResult::Texts(["a", "b c"].into_iter().collect()),
            IndexResult::Series(vec![labels.clone(), LabelSet::default()]),
            IndexResult::Exemplars(vec![(labels.clone(), vec![exemplar])]),
            IndexResult::HeadStats(HeadStats { index, chunks: 1, min_ts: None, max_ts: Some(-7) }),
            IndexResult::Newest(vec![
                newest(NewestValue::Float(-0.0)),
                newest(NewestValue::Histogram(Arc::new(histogram.clone()))),
            ]),
        ] {
            assert_eq!(format!("{:?}", there_and_back(found.clone())), format!("{found:?}"));
        }
    }
}
