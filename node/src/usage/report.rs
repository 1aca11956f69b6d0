//! The usage report of a tenant: joins the recorded reads and the loaded configuration with the active series.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_ingest::drop_rules::is_protected;
use pharos_model::labels::METRIC_NAME;
use pharos_model::regex::REQUEST_BYTES_MAX;
use pharos_model::selector::selector_text;
use pharos_model::{MatchOp, Matcher, TenantId, TimeRange, TimestampMs};
use pharos_promql::{ParserOptions, parse_metric_selector};
use pharos_query::QueryError;
use serde::Serialize;

use super::index::Index;
use super::pending::Target;
use super::standing_readers::{is_forwarded, recorded_names, rule_reads};
use super::stored::{Stored, Use};
use crate::{App, parse_patterns};

/// Maximum number of selectors without a metric name that one report looks up.
const SELECTORS_MAX: usize = 500;
/// A metric is as old as the period if it has a sample at most this far from its start.
const START_MARGIN_MS: i64 = 20 * 60_000;
/// Storage is measured for the samples of this period. A longer one would need the indexes of many more data files.
const STORED_PERIOD_MS: i64 = 24 * 60 * 60_000;

#[derive(Debug)]
pub struct UsageRequest {
    pub tenant: TenantId,
    pub since_ms: i64,
    /// A label for each of whose values the series are counted.
    pub by: Option<String>,
    /// Selectors, as a report lists them, whose reads do not count.
    pub ignored: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct UsageReport {
    tenant: String,
    /// The period that was observed.
    from_ms: Option<TimestampMs>,
    to_ms: Option<TimestampMs>,
    /// Why reads may be missing. Without any, the report is complete.
    problems: Vec<String>,
    /// Whether reads are known to be missing. No metric is then called unused.
    #[serde(skip)]
    lacks_reads: bool,
    series: u64,
    unused_series: u64,
    /// The largest first.
    metrics: Vec<MetricUsage>,
    /// The selectors that do not list their metrics, with the broadest first.
    selectors: Vec<SelectorUsage>,
    values: Vec<ValueUsage>,
    /// The tenant's rules in `drop.yml`.
    dropped_metrics: BTreeSet<String>,
    dropped_selectors: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct MetricUsage {
    name: String,
    series: u64,
    /// An estimate for one replica, from the mean of the tenant's series on this node.
    memory_bytes: Option<u64>,
    /// What the last day's samples take in data files, if any of them has been sealed.
    stored_bytes: Option<u64>,
    state: State,
    #[serde(flatten)]
    used: Use,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Dropped,
    Used,
    /// It is not read, but `drop.yml` would not drop it.
    Exempt,
    /// It is not read, but younger than the observed period.
    New,
    /// It may be what one of the missing reads asked for.
    Unknown,
    Unused,
}

#[derive(Debug, Serialize)]
struct SelectorUsage {
    selector: String,
    /// The number of metrics that it has matched in the period.
    metrics: usize,
    #[serde(flatten)]
    used: Use,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ValueUsage {
    value: String,
    series: u64,
    unused_series: u64,
}

impl App {
    pub fn usage_report<'a>(&'a self, request: &'a UsageRequest) -> BoxFuture<'a, Result<UsageReport, QueryError>> {
        async move {
            let index = Index::of_active_series(&self.reads, &request.tenant);
            let Stored { period, problems, lacks_reads, mut uses } =
                Stored::read(&self.reads, &self.engine, &request.tenant, request.since_ms).await?;
            let rules = rule_reads(self, &request.tenant).await;
            for target in rules.iter().flat_map(|read| Target::of(&read.selector)) {
                uses.entry(target).or_default().readers.insert("rule".to_owned());
            }

            let (from_ms, to_ms) = period.unzip();
            let tenant = request.tenant.to_string();
            let mut report = UsageReport { tenant, from_ms, to_ms, problems, lacks_reads, ..UsageReport::default() };

            // A selector may match only the series of a job that is not running now.
            let range = TimeRange::new(from_ms.unwrap_or(TimestampMs::MAX).min(index.range.start_ms), TimestampMs::MAX);
            let by_name = report.resolve(self, Index { range, ..index }, uses, &request.ignored).await?;

            let mut old = BTreeSet::<String>::new();
            if let Some((from_ms, to_ms)) = period {
                let range =
                    TimeRange::new(from_ms - START_MARGIN_MS, from_ms + START_MARGIN_MS.min((to_ms - from_ms) / 10));
                let names = Index { range, ..index }.names(Vec::new()).await?;
                old.extend(names.iter().map(str::to_owned));
            }

            let counts = index.counts(METRIC_NAME, Vec::new()).await?;
            let bytes_per_series = self.node.usage().bytes_per_series(&request.tenant).await;
            report.list_metrics(self, &request.tenant, counts, by_name, &old, bytes_per_series);

            let range = TimeRange::new(self.clock.now_ms() - STORED_PERIOD_MS, TimestampMs::MAX);
            let stored = Index { range, ..index }.stored_bytes().await?;
            report.metrics.iter_mut().for_each(|metric| metric.stored_bytes = stored.get(&metric.name).copied());

            if let Some(label) = &request.by {
                report.count_by(self, index, label).await?;
            }
            Ok(report)
        }
        .boxed()
    }
}

impl UsageReport {
    /// Lists the selectors, and returns the use of each metric, including that through them.
    async fn resolve(
        &mut self,
        app: &App,
        index: Index<'_>,
        uses: BTreeMap<Target, Use>,
        ignored: &[String],
    ) -> Result<BTreeMap<String, Use>, QueryError> {
        let mut by_name = BTreeMap::<String, Use>::new();
        let mut unresolved = 0_usize;
        for (target, used) in uses {
            match target {
                Target::Metric(name) => by_name.entry(name).or_default().add(&used),
                Target::Selector(selector) if ignored.contains(&selector) => {}
                Target::Selector(_) if self.selectors.len() >= SELECTORS_MAX => unresolved += 1,
                Target::Selector(selector) => {
                    let text = selector.clone();
                    let parse = move || parse_metric_selector(&text, &ParserOptions::NONE).ok();
                    let Ok((Some(matchers), _)) = parse_patterns(app, REQUEST_BYTES_MAX, parse).await else {
                        unresolved += 1;
                        continue;
                    };

                    let names = index.names(matchers).await?;
                    names.iter().for_each(|name| by_name.entry(name.to_owned()).or_default().add(&used));
                    self.selectors.push(SelectorUsage { selector, metrics: names.len(), used });
                }
            }
        }

        if unresolved > 0 {
            self.lacks_reads = true;
            self.problems.push(format!("{unresolved} selectors without a metric name were not looked up"));
        }
        self.selectors.sort_by_key(|it| Reverse(it.metrics));
        Ok(by_name)
    }

    /// `old` has the metrics that existed at the start of the period.
    fn list_metrics(
        &mut self,
        app: &App,
        tenant: &TenantId,
        mut counts: HashMap<String, u64>,
        mut by_name: BTreeMap<String, Use>,
        old: &BTreeSet<String>,
        bytes_per_series: Option<u64>,
    ) {
        let drops = app.node.drop_rules().of(tenant).unwrap_or_default();
        let recorded = recorded_names(app, tenant);
        for rule in drops.rules() {
            match rule {
                [only] if only.name == METRIC_NAME && only.op == MatchOp::Equal => {
                    counts.entry(only.value.clone()).or_default();
                    self.dropped_metrics.insert(only.value.clone());
                }
                _ => {
                    self.dropped_selectors.insert(selector_text(rule));
                }
            }
        }

        for (name, series) in counts {
            let mut used = by_name.remove(&name).unwrap_or_default();
            if is_forwarded(app, tenant, Some(name.as_str())) {
                used.readers.insert("remote_write".to_owned());
            }

            let is_exempt = is_protected(&name) || recorded.contains(&name);
            let state = if !is_exempt && drops.covers(&[Matcher::equal(METRIC_NAME, name.as_str())]) {
                State::Dropped
            } else if !used.readers.is_empty() {
                State::Used
            } else if is_exempt {
                State::Exempt
            } else if self.from_ms.is_none() {
                State::Unknown
            } else if !old.contains(&name) {
                State::New
            } else if self.lacks_reads {
                State::Unknown
            } else {
                State::Unused
            };

            self.series += series;
            self.unused_series += if state == State::Unused { series } else { 0 };
            let memory_bytes = bytes_per_series.map(|bytes| bytes * series);
            self.metrics.push(MetricUsage { name, series, memory_bytes, stored_bytes: None, state, used });
        }

        self.metrics.sort_by(|a, b| b.series.cmp(&a.series).then_with(|| a.name.cmp(&b.name)));
    }

    async fn count_by(&mut self, app: &App, index: Index<'_>, label: &str) -> Result<(), QueryError> {
        let names: Vec<String> =
            self.metrics.iter().filter(|it| it.state == State::Unused).map(|it| it.name.clone()).collect();
        let mut unused = HashMap::new();
        if !names.is_empty() {
            let compile = move || Matcher::any_of(METRIC_NAME, &names).ok();
            let Ok((Some(matcher), _)) = parse_patterns(app, REQUEST_BYTES_MAX, compile).await else {
                return Err(QueryError::Execution(
                    "there are too many unused metrics to count them by label".to_owned(),
                ));
            };
            unused = index.counts(label, vec![matcher]).await?;
        }

        for (value, series) in index.counts(label, Vec::new()).await? {
            let unused_series = unused.get(&value).copied().unwrap_or(0);
            self.values.push(ValueUsage { value, series, unused_series });
        }
        self.values.sort_by(|a, b| b.unused_series.cmp(&a.unused_series).then_with(|| a.value.cmp(&b.value)));
        Ok(())
    }
}
