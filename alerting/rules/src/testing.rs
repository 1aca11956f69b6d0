//! Test doubles for rules: a store whose only expressions are metric names, `count(up)` and [`RATIO`], and an in-memory
//! state log.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use pharos_alerting::budget::Account;
use pharos_model::matcher::all_match;
use pharos_model::sample::is_stale;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use crate::gap::Gap;
use crate::late_sources::LateSources;
use crate::record::{Command, GroupKey, Record, ReplicatedGroup};
use crate::snapshot::{ApplyResult, ReplicatedGroups};
use crate::state_log::{StateLog, WriteError};
use crate::store::{NewSample, RejectedSample, RuleInput, Store};

/// It returns the series of `scraped`.
pub(crate) const RATIO: &str = "abs(rate(scraped[1m]) / rate(pushed[1m]) - 1) > 0.4";

type Series = BTreeMap<LabelSet, BTreeMap<TimestampMs, Point>>;

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    series: Mutex<Series>,
    /// The latency of queries, and the error with which they then fail, if any.
    responses: Mutex<(Duration, Option<&'static str>)>,
    writes: AtomicUsize,
    pub(crate) gaps: Mutex<Vec<Gap>>,
    pub(crate) late_sources: Mutex<Vec<LateSources>>,
    pub(crate) alert_account: OnceLock<Account>,
}

impl Metrics {
    /// Formats the samples of each series of a metric as `TIME VALUE`, with `stale` for staleness markers.
    pub(crate) fn written(&self, name: &str) -> Vec<String> {
        let all = self.series.lock().unwrap();
        let of_name = all.iter().filter(|(labels, _)| labels.metric_name() == Some(name));
        let shown =
            |point: &Point| if is_stale(point.float()) { "stale".to_owned() } else { point.float().to_string() };
        of_name
            .map(|(labels, samples)| {
                let samples: Vec<String> = samples.iter().map(|(ts, point)| format!("{ts} {}", shown(point))).collect();
                format!("{} {}", labels.without("__name__"), samples.join(", "))
            })
            .collect()
    }

    /// Returns the number of write calls.
    pub(crate) fn writes(&self) -> usize {
        self.writes.load(Ordering::SeqCst)
    }

    /// Makes further queries take `after`, and then fail if `failure` is set.
    pub(crate) fn respond(&self, after: Duration, failure: Option<&'static str>) {
        *self.responses.lock().unwrap() = (after, failure);
    }

    pub(crate) fn put(&self, name: &str, label: &str, ts: TimestampMs, value: f64) {
        self.put_series(LabelSet::from_pairs([("__name__", name), ("a", label)]), ts, value);
    }

    pub(crate) fn put_series(&self, labels: LabelSet, ts: TimestampMs, value: f64) {
        self.series.lock().unwrap().entry(labels).or_default().insert(ts, Point::Float(value));
    }
}

impl Store for Metrics {
    /// Returns the newest sample of each series that is not stale.
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>> {
        Box::pin(async move {
            match expression {
                "broken" => return Err("no such thing".to_owned()),
                "fatal" => panic!("a mistake"),
                RATIO => return self.query("scraped", at).await,
                _ => {}
            }
            let (after, failure) = *self.responses.lock().unwrap();
            if !after.is_zero() {
                tokio::time::sleep(after).await;
            }
            if let Some(reason) = failure {
                return Err(reason.to_owned());
            }
            if expression == "count(up)" {
                let count = self.query("up", at).await?.elements.len();
                let element = Element { labels: LabelSet::empty(), point: Point::Float(count as f64) };
                return Ok(RuleInput { elements: vec![element], ..RuleInput::default() });
            }
            let all = self.series.lock().unwrap();
            let of_name = all.iter().filter(|(labels, _)| labels.metric_name() == Some(expression));
            let newest = of_name.filter_map(|(labels, samples)| Some((labels, samples.range(..=at).next_back()?.1)));
            let there = newest.filter(|(_, point)| !is_stale(point.float()));
            let elements = there.map(|(labels, point)| Element { labels: labels.clone(), point: point.clone() });
            Ok(RuleInput { elements: elements.collect(), ..RuleInput::default() })
        })
    }

    fn gaps(&self) -> Vec<Gap> {
        self.gaps.lock().unwrap().clone()
    }

    fn late_sources(&self, _: TimestampMs) -> BoxFuture<'_, Vec<LateSources>> {
        Box::pin(async { self.late_sources.lock().unwrap().clone() })
    }

    fn alert_account(&self) -> Option<&Account> {
        self.alert_account.get()
    }

    /// Returns a snapshot of the current series.
    fn together(&self) -> Option<Box<dyn Store>> {
        let series = Mutex::new(self.series.lock().unwrap().clone());
        let responses = Mutex::new(*self.responses.lock().unwrap());
        Some(Box::new(Self { series, responses, ..Self::default() }))
    }

    fn newest(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        Box::pin(async move {
            let all = self.series.lock().unwrap();
            let selected = all.iter().filter(|(labels, _)| all_match(&matchers, labels));
            let newest = selected.filter_map(|(labels, samples)| {
                Some((labels, samples.range(range.start_ms..=range.end_ms).next_back()?))
            });
            let there = newest.filter(|(_, (_, point))| !is_stale(point.float()));
            Ok(there
                .map(|(labels, (ts, point))| NewSample { labels: labels.clone(), ts: *ts, point: point.clone() })
                .collect())
        })
    }

    /// Rejects out-of-order samples, and different values for the same timestamp. Any write to the metric `unwritable`
    /// fails.
    fn write(&self, samples: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>> {
        Box::pin(async move {
            self.writes.fetch_add(1, Ordering::SeqCst);
            if samples.iter().any(|sample| sample.labels.metric_name() == Some("unwritable")) {
                return Err("there is no leader".to_owned());
            }
            let mut all = self.series.lock().unwrap();
            let mut rejected = Vec::new();
            for (position, NewSample { labels, ts, point }) in samples.into_iter().enumerate() {
                let series = all.entry(labels).or_default();
                let is_other = |there: &Point| !is_stale(there.float()) && there.float() != point.float();
                if series.last_key_value().is_some_and(|(newest, _)| *newest > ts) {
                    rejected.push(RejectedSample { position, reason: "out of order sample".to_owned() });
                } else if !is_stale(point.float()) && series.get(&ts).is_some_and(is_other) {
                    rejected.push(RejectedSample { position, reason: "duplicate sample for timestamp".to_owned() });
                } else {
                    series.insert(ts, point);
                }
            }
            Ok(rejected)
        })
    }
}

/// An in-memory state log, which stands for the state that all nodes have agreed on.
#[derive(Debug, Default)]
pub(crate) struct InMemoryLog {
    groups: ReplicatedGroups,
    /// The number of writes that still succeed, and the error for those after them.
    failure: Mutex<Option<(usize, WriteError)>>,
}

impl InMemoryLog {
    pub(crate) fn fail_after(&self, records: usize, error: WriteError) {
        *self.failure.lock().unwrap() = Some((records, error));
    }

    pub(crate) fn work(&self) {
        *self.failure.lock().unwrap() = None;
    }

    /// Empties the log, like that of a release which did not replicate the state.
    pub(crate) fn clear(&self) {
        self.groups.replace(ReplicatedGroups::default());
    }
}

fn key(file: &str, name: &str) -> GroupKey {
    GroupKey { tenant: "anonymous".to_owned(), file: file.to_owned(), name: name.to_owned() }
}

#[async_trait]
impl StateLog for InMemoryLog {
    async fn read(&self, file: &str, group: &str) -> Result<Option<Arc<ReplicatedGroup>>, String> {
        Ok(self.known(file, group))
    }

    fn known(&self, file: &str, group: &str) -> Option<Arc<ReplicatedGroup>> {
        self.groups.get(&key(file, group))
    }

    async fn write(&self, file: &str, group: &str, record: Record) -> Result<ApplyResult, WriteError> {
        match &mut *self.failure.lock().unwrap() {
            Some((0, error)) => return Err(error.clone()),
            Some((records, _)) => *records -= 1,
            None => {}
        }
        Ok(self.groups.apply(&Command { group: key(file, group), record }.encode()))
    }
}
