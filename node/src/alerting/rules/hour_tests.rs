//! Runs rules on a full node for an hour of simulated time, and compares the result with what the Prometheus rule
//! manager produces from the same rules and series.
//!
//! Each directory in `hour_tests` is a scenario. It has the rules, the rules after a reload, the scraped series, and
//! `expected.txt`, which `hour_tests/peer_test.go` generates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics};
use pharos_ingest::receive::{self, MetadataStore, Receiver, ReceiverConfig};
use pharos_maintenance::retention::Retention;
use pharos_memory::MemoryBudget;
use pharos_model::clock::ManualClock;
use pharos_model::sample::{is_stale, stale_nan};
use pharos_model::vector::Point;
use pharos_model::{Clock as _, FloatHistogram, LabelSet, Supervisor, TenantId, TimeRange, TimestampMs};
use pharos_promql::series::{SequenceValue, SeriesDescription};
use pharos_promql::{ParserOptions, parse_series_description};
use pharos_query::source::{Projection, SampleColumns, SelectRequest, UnitSet};
use pharos_query::{Engine, EngineOptions};
use pharos_replica::host::RealHost;
use pharos_rules::check::{UnknownKeys, read_groups};
use pharos_rules::evaluate::EvaluationContext;
use pharos_rules::group::Group;
use pharos_rules::record::RuleIdentity;
use pharos_rules::state::GroupState;
use pharos_rules::store::{NewSample, Store as _};
use prometheus::Registry;
use tempfile::TempDir;
use tokio::sync::watch;

use super::ClusterStore;
use crate::Node;
use crate::flags::{self, ServerFlags};
use crate::query_threads::QueryThreads;

/// The start of Prometheus' simulated time, 2000-01-01.
const BEGIN: TimestampMs = 946_684_800_000;
const SCRAPE_INTERVAL_MS: i64 = 15_000;

/// A sample value in comparable form.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Stale,
    /// The bits of a float. All NaNs other than the staleness marker compare equal.
    Float(u64),
    Histogram(Box<FloatHistogram>),
}

/// Compares two values. The last bit may differ, because `histogram_quantile` sums in a different order than in
/// Prometheus.
fn are_equal(ours: Option<&Value>, theirs: Option<&Value>) -> bool {
    match (ours, theirs) {
        (Some(Value::Float(ours)), Some(Value::Float(theirs))) => ours.abs_diff(*theirs) <= 1,
        _ => ours == theirs,
    }
}

type Samples = BTreeMap<LabelSet, BTreeMap<TimestampMs, Value>>;

impl Value {
    fn of_float(value: f64) -> Self {
        match value {
            _ if is_stale(value) => Self::Stale,
            _ if value.is_nan() => Self::Float(f64::NAN.to_bits()),
            _ => Self::Float(value.to_bits()),
        }
    }

    fn of_histogram(histogram: &FloatHistogram) -> Self {
        if is_stale(histogram.sum) {
            return Self::Stale;
        }
        let mut whole = histogram.clone();
        whole.compact();
        Self::Histogram(Box::new(whole))
    }
}

/// An event in the record of the Prometheus run.
#[derive(Debug)]
enum Event {
    Evaluated { at: TimestampMs, group: String, errors: BTreeMap<usize, String> },
    Reloaded(TimestampMs),
}

#[derive(Debug, Default)]
struct Expected {
    events: Vec<Event>,
    samples: Samples,
}

impl Expected {
    fn read(text: &str) -> Self {
        let mut expected = Self::default();
        for line in text.lines() {
            let [first, second, rest] = words(line);
            let number = |text: &str| text.parse::<i64>().unwrap_or_else(|_| panic!("{line}"));
            match first {
                "at" => expected.events.push(Event::Evaluated {
                    at: number(second),
                    group: rest.to_owned(),
                    errors: BTreeMap::new(),
                }),
                "failed" => {
                    let Some(Event::Evaluated { errors, .. }) = expected.events.last_mut() else { panic!("{line}") };
                    errors.insert(number(second) as usize, serde_json::from_str(rest).unwrap());
                }
                "reloaded" => expected.events.push(Event::Reloaded(number(second))),
                _ => {
                    let SeriesDescription { labels, values } = described(rest);
                    // In `ALERTS` only, Prometheus keeps the template text of a label that expands to nothing. The
                    // alert itself has no such label.
                    let is_expanded = |name: &str| !labels.get(name).is_some_and(|value| value.contains("{{"));
                    let labels = labels.filter(is_expanded);
                    let times = (0..).map(|index| number(first) + index * number(second));
                    let samples = times.zip(&values).filter_map(|(ts, value)| Some((ts, value_of(value)?)));
                    expected.samples.entry(labels).or_default().extend(samples);
                }
            }
        }
        expected
    }
}

fn words(line: &str) -> [&str; 3] {
    let mut words = line.splitn(3, ' ');
    [(); 3].map(|()| words.next().unwrap_or_default())
}

fn described(line: &str) -> SeriesDescription {
    parse_series_description(line).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn value_of(value: &SequenceValue) -> Option<Value> {
    match value {
        SequenceValue::Omitted => None,
        SequenceValue::Float(value) => Some(Value::of_float(*value)),
        SequenceValue::Histogram { histogram, .. } => Some(Value::of_histogram(histogram)),
    }
}

/// A node that runs on simulated time.
struct Bench {
    clock: Arc<ManualClock>,
    node: Arc<Node>,
    store: ClusterStore,
    _threads: QueryThreads,
    _folder: TempDir,
}

impl Bench {
    async fn open() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = format!("--storage.path={}", folder.path().display());
        let matches = flags::command().try_get_matches_from(["server", &path, "--cluster.partitions=2"]).unwrap();
        let flags = ServerFlags::from_matches(&matches).unwrap();
        let clock = Arc::new(ManualClock::at(BEGIN));
        let registry = Registry::new();
        let agreed = Arc::new(AgreedClock::new(clock.clone(), ClockMetrics::register(&registry).unwrap()));
        let threads = QueryThreads::start(&RealHost, 2).unwrap();
        let memory = MemoryBudget::new(1 << 30);
        let context = crate::NodeContext {
            host: Arc::new(RealHost),
            clock: agreed.clone(),
            registry: registry.clone(),
            supervisor: Supervisor::register(&registry, agreed.clone(), tokio::time::sleep).unwrap(),
            query_runtimes: threads.runtimes(),
            memory: memory.clone(),
            shares: crate::MemoryShares::of(&flags),
            phase: watch::Sender::default(),
            web: SocketAddr::from(([127, 0, 0, 1], 0)),
        };
        let node = Box::pin(Node::open(&flags.node, Retention::new(&flags.node), context)).await.unwrap();
        let options = EngineOptions { memory: memory.clone(), ..EngineOptions::default() };
        let engine = Engine::new(node.source().clone(), options, agreed).unwrap();
        let engine = Arc::new(engine.with_runtimes(threads.runtimes()));
        let receiver = Receiver::new(
            ReceiverConfig::new(1),
            node.router().clone(),
            Arc::new(MetadataStore::new(0)),
            clock.clone(),
            receive::Metrics::register(&registry).unwrap(),
        );
        let store = ClusterStore {
            engine,
            node: node.clone(),
            receiver,
            tenant: TenantId::anonymous(),
            memory,
            sources: None,
            auth: None,
            source_access: None,
            shared_scans: None,
            origin: None,
            parsed: Arc::default(),
            group: None,
            alert_account: None,
            costs: Arc::default(),
            group_cost: None,
            outage_reads: None,
        };
        Self { clock, node, store, _threads: threads, _folder: folder }
    }

    fn set_time(&self, to: TimestampMs) {
        self.clock.advance(Duration::from_millis((to - self.clock.now_ms()).unsigned_abs()));
    }

    /// Returns all samples, including staleness markers.
    async fn samples(&self) -> Samples {
        let request = SelectRequest {
            tenant: TenantId::anonymous(),
            matchers: Vec::new(),
            range: TimeRange { start_ms: 0, end_ms: TimestampMs::MAX },
            newest_only: false,
            totals_only: false,
            start_timestamps: false,
            downsampling: None,
        };
        let mut all = Samples::new();
        let mut scratch = SampleColumns::default();
        for unit in UnitSet::all(0, self.node.source().partitions()) {
            for mut selection in self.node.source().select(&[unit], &request, Projection::ALL).await.unwrap() {
                while let Some(batch) = selection.next_batch().await.unwrap() {
                    for at in 0..batch.len() {
                        let labels = LabelSet::from_canonical(batch.label_bytes(at)).unwrap();
                        let found = batch.samples(at, &mut scratch).unwrap();
                        let floats = found.floats.ts.iter().zip(found.floats.values);
                        let floats = floats.map(|(ts, value)| (*ts, Value::of_float(*value)));
                        let histograms = found.histograms.ts.iter().zip(found.histograms.list);
                        let histograms = histograms.map(|(ts, value)| (*ts, Value::of_histogram(value)));
                        all.entry(labels).or_default().extend(floats.chain(histograms));
                    }
                }
            }
        }
        all
    }
}

/// The input series, which are scraped as simulated time advances.
struct Scrapes {
    series: Vec<SeriesDescription>,
    next: usize,
}

impl Scrapes {
    fn until(&mut self, at: TimestampMs) -> Vec<NewSample> {
        let mut samples = Vec::new();
        while BEGIN + self.next as i64 * SCRAPE_INTERVAL_MS <= at {
            let ts = BEGIN + self.next as i64 * SCRAPE_INTERVAL_MS;
            for SeriesDescription { labels, values } in &self.series {
                let point = match values.get(self.next) {
                    None | Some(SequenceValue::Omitted) => continue,
                    Some(SequenceValue::Float(value)) if is_stale(*value) => Point::Float(stale_nan()),
                    Some(SequenceValue::Float(value)) => Point::Float(*value),
                    Some(SequenceValue::Histogram { histogram, .. }) => Point::Histogram(histogram.clone()),
                };
                samples.push(NewSample { labels: labels.clone(), ts, point });
            }
            self.next += 1;
        }
        samples
    }
}

/// The active groups, by name.
type Groups = BTreeMap<String, (Group, GroupState)>;

fn groups(file: &Path) -> Vec<Group> {
    let text = std::fs::read_to_string(file).unwrap();
    read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups
}

/// The series of a group that was removed.
struct Gone {
    /// The time at which their staleness markers are written. `ts` is the markers' timestamp.
    due: TimestampMs,
    ts: TimestampMs,
    series: Vec<LabelSet>,
}

/// Returns the groups after a reload, and the removed groups, whose series are marked stale two intervals later.
fn reloaded(mut old: Groups, new: Vec<Group>, at: TimestampMs) -> (Groups, Vec<Gone>) {
    let go_on = |group: Group| {
        let state = match old.remove(&group.name) {
            Some((same, state)) if same == group => state,
            Some((before, state)) => state.carried_over(&RuleIdentity::of(&before), &group, at),
            None => GroupState::new(&group),
        };
        (group.name.clone(), (group, state))
    };
    let new = new.into_iter().map(go_on).collect();
    let gone = old.into_values().map(|(group, state)| Gone {
        due: at + 2 * group.interval_ms.unwrap_or(60_000),
        ts: group.samples_at(at),
        series: state.open_series().into_iter().collect(),
    });
    (new, gone.collect())
}

async fn run(folder: &Path) -> Vec<String> {
    let mut differences = Vec::new();
    let text = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    let Expected { events, samples: expected } = Expected::read(&text("expected.txt"));
    let mut scrapes = Scrapes { series: text("input.txt").lines().map(described).collect(), next: 0 };
    let scraped: BTreeSet<LabelSet> = scrapes.series.iter().map(|series| series.labels.clone()).collect();
    let bench = Box::pin(Bench::open()).await;
    let context = EvaluationContext {
        store: &bench.store,
        clock: &*bench.clock,
        external_labels: LabelSet::from_pairs([("zone", "eu")]),
        external_url: "http://x.org".into(),
        batches: None,
        permits: None,
        log: None,
        recordings: None,
    };
    let (mut working, mut gone) = reloaded(Groups::new(), groups(&folder.join("rules.yml")), BEGIN);
    for event in events {
        let (Event::Evaluated { at, .. } | Event::Reloaded(at)) = event;
        assert!(bench.store.write(scrapes.until(at)).await.unwrap().is_empty());
        bench.set_time(at);
        for Gone { ts, series, .. } in gone.extract_if(.., |gone| gone.due <= at) {
            bench.store.end(series, ts).await.unwrap();
        }
        let Event::Evaluated { group: name, errors, .. } = event else {
            (working, gone) = reloaded(working, groups(&folder.join("rules-later.yml")), at);
            continue;
        };
        let (group, state) = working.get_mut(&name).unwrap();
        context.evaluate(group, state, at, &|_, _| {}).await.unwrap();
        for (index, (rule, state)) in group.rules.iter().zip(&state.rules).enumerate() {
            let theirs = errors.get(&index);
            // For a duplicate sample, Prometheus also appends the values to the error.
            let is_theirs = |error: &String| theirs.is_some_and(|theirs| theirs.starts_with(error));
            if !state.error.as_ref().map_or(theirs.is_none(), is_theirs) {
                differences.push(format!(
                    "{} {name} {}: ours {:?}, theirs {theirs:?}",
                    at - BEGIN,
                    rule.name(),
                    state.error
                ));
            }
        }
    }
    let found = bench.samples().await;
    bench.node.close().await;
    let series = expected.keys().chain(found.keys()).filter(|series| !scraped.contains(series));
    for series in series.collect::<BTreeSet<_>>() {
        let empty = BTreeMap::new();
        let ours = found.get(series).unwrap_or(&empty);
        let theirs = expected.get(series).unwrap_or(&empty);
        let times: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
        let different = times.into_iter().filter(|ts| !are_equal(ours.get(ts), theirs.get(ts)));
        let different: Vec<_> = different
            .map(|ts| format!("{}: ours {:?}, theirs {:?}", ts - BEGIN, ours.get(ts), theirs.get(ts)))
            .collect();
        if let Some(first) = different.first() {
            differences.push(format!("{series}: {} of {} samples, {first}", different.len(), theirs.len()));
        }
    }
    let samples: usize = expected.values().map(BTreeMap::len).sum();
    assert!(samples > 1000, "{} has {samples} samples", folder.display());
    differences
}

/// Returns the bundled scenarios, or those in the directory that `PHAROS_RULE_HOURS` names.
fn scenarios() -> Vec<PathBuf> {
    let folder = std::env::var_os("PHAROS_RULE_HOURS").map(PathBuf::from);
    let folder = folder.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("src/alerting/rules/hour_tests"));
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut scenarios: Vec<_> = entries.filter(|entry| entry.is_dir()).collect();
    scenarios.sort();
    scenarios
}

#[test]
fn an_hour_of_rules_is_as_with_prometheus() {
    let threads = QueryThreads::start(&RealHost, 2).unwrap();
    for folder in scenarios() {
        let of_folder = folder.clone();
        let run = threads.runtimes().rules.spawn(async move { Box::pin(run(&of_folder)).await });
        let differences = threads.runtimes().rules.block_on(run).unwrap();
        assert!(differences.is_empty(), "{}:\n{}", folder.display(), differences.join("\n"));
    }
}
