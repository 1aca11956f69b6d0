//! The temporary head: the samples that an emergency evaluation scrapes and records. It keeps only the series that rules
//! select, and only as far back as they read.

mod buffer;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::RwLock;
use pharos_append::{AppendError, AppendOutcome, SampleBatch, SeriesHandle, Sink};
use pharos_memory::Loan;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::all_match;
use pharos_model::sample::is_stale;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TenantId, TimeRange, TimestampMs};
use pharos_query::source::{RemoteMemory, RemoteSelector, SeriesOverlay};
use pharos_query::{QueryError, Series};
use pharos_rules::inputs::fixed_name;
use pharos_rules::store::NewSample;
use tracing::warn;

use self::buffer::MetricBuffer;
use crate::metrics::Metrics;

/// The handle of all series that are not kept. With it, the scraper need not parse their labels again.
const IGNORED: SeriesHandle = SeriesHandle(u64::MAX);
/// A handle has the index of a metric above this many bits, and the index of its series in them.
const SERIES_BITS: u32 = 32;

#[derive(Debug)]
pub(crate) struct Head {
    state: RwLock<State>,
    bytes_max: usize,
    metrics: Metrics,
}

/// One tenant's part of the head.
#[derive(Clone, Debug)]
pub(crate) struct TenantHead {
    pub head: Arc<Head>,
    pub tenant: TenantId,
}

#[derive(Debug)]
struct State {
    tenants: HashMap<TenantId, TenantIndex>,
    buffers: Vec<MetricBuffer>,
    loan: Loan,
}

#[derive(Debug, Default)]
struct TenantIndex {
    /// The selectors and how long their samples are kept, by metric name. The empty name has those without a fixed one.
    wanted: HashMap<String, Vec<(Vec<Matcher>, i64)>>,
    /// The index of each metric's buffer.
    metrics: HashMap<String, usize>,
}

impl Head {
    pub(crate) fn new(loan: Loan, bytes_max: usize, metrics: Metrics) -> Self {
        Self { state: RwLock::new(State { tenants: HashMap::new(), buffers: Vec::new(), loan }), bytes_max, metrics }
    }

    /// Charges the head's memory, and drops its largest metrics if that is too much.
    fn settle(&self, state: &mut State) {
        let mut bytes: usize = state.buffers.iter().map(MetricBuffer::bytes).sum();
        while bytes > self.bytes_max
            && let Some(largest) = state.buffers.iter_mut().max_by_key(|buffer| buffer.bytes())
        {
            warn!(metric = largest.name, limit = self.bytes_max, "the emergency evaluation has no memory for a metric");
            self.metrics.dropped_metrics.inc();
            bytes -= largest.bytes();
            largest.drop_series();
        }
        state.loan.resize(bytes);
        self.metrics.head_bytes.set(bytes as i64);
    }
}

impl Drop for Head {
    fn drop(&mut self) {
        self.metrics.head_bytes.set(0);
    }
}

#[async_trait]
impl Sink for Head {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        let mut state = self.state.write();
        for (at, sample) in batch.known.iter().enumerate().filter(|(_, sample)| sample.series != IGNORED) {
            state.append(sample.series, sample.ts, point(&batch.histograms.known, at, sample.value));
        }
        let mut handles = Vec::with_capacity(batch.fresh.len());
        for (at, fresh) in batch.fresh.iter().enumerate() {
            let handle = state.handle(&batch.tenant, &fresh.labels).unwrap_or(IGNORED);
            state.append(handle, fresh.sample.ts, point(&batch.histograms.fresh, at, fresh.sample.value));
            handles.push(Some(handle));
        }
        self.settle(&mut state);
        Ok(AppendOutcome { handles, ..AppendOutcome::default() })
    }
}

fn point(histograms: &[(usize, PackedHistogram)], at: usize, float: f64) -> Point {
    match histograms.binary_search_by_key(&at, |(at, _)| *at) {
        Ok(found) => Point::Histogram(Arc::new(histograms[found].1.to_float())),
        Err(_) => Point::Float(float),
    }
}

impl State {
    /// Finds or creates a series. Returns `None` if it is not kept.
    fn handle(&mut self, tenant: &TenantId, labels: &LabelSet) -> Option<SeriesHandle> {
        let index = self.tenants.get_mut(tenant)?;
        let name = labels.metric_name()?;
        let selectors = [name, ""].into_iter().filter_map(|name| index.wanted.get(name)).flatten();
        let keep_ms = selectors.filter(|(matchers, _)| all_match(matchers, labels)).map(|(_, ms)| *ms).max()?;
        let metric = *index.metrics.entry(name.to_owned()).or_insert_with(|| {
            self.buffers.push(MetricBuffer::new(name));
            self.buffers.len() - 1
        });
        let series = self.buffers[metric].find_or_create(labels, keep_ms)?;
        Some(SeriesHandle(((metric as u64) << SERIES_BITS) | series as u64))
    }

    fn append(&mut self, handle: SeriesHandle, ts: TimestampMs, point: Point) {
        if let Some(buffer) = self.buffers.get_mut((handle.0 >> SERIES_BITS) as usize) {
            buffer.append(handle.0 as u32 as usize, ts, point);
        }
    }

    /// Returns the buffers that can have matching series. Fails if one of them was dropped.
    fn select(&self, tenant: &TenantId, matchers: &[Matcher]) -> Result<Vec<&MetricBuffer>, String> {
        let can_match = |name: &str| matchers.iter().all(|it| it.name != METRIC_NAME || it.matches(name));
        let metrics = self.tenants.get(tenant).into_iter().flat_map(|index| &index.metrics);
        let buffers: Vec<_> = metrics.filter(|(name, _)| can_match(name)).map(|(_, at)| &self.buffers[*at]).collect();
        match buffers.iter().find(|buffer| buffer.is_dropped) {
            Some(dropped) => Err(format!("the metric {} does not fit into memory", dropped.name)),
            None => Ok(buffers),
        }
    }
}

impl TenantHead {
    /// Makes the head keep the matching series. This must precede their first samples.
    pub(crate) fn keep(&self, matchers: &[Matcher], keep_ms: i64) {
        let mut state = self.head.state.write();
        let wanted = &mut state.tenants.entry(self.tenant.clone()).or_default().wanted;
        wanted
            .entry(fixed_name(matchers).unwrap_or_default().to_owned())
            .or_default()
            .push((matchers.to_vec(), keep_ms));
    }

    pub(crate) fn write(&self, samples: impl IntoIterator<Item = NewSample>) {
        let mut state = self.head.state.write();
        for NewSample { labels, ts, point } in samples {
            if let Some(handle) = state.handle(&self.tenant, &labels) {
                state.append(handle, ts, point);
            }
        }
        self.head.settle(&mut state);
    }

    /// Returns the time of the first sample that each matching series has had in the head.
    pub(crate) fn first_times(&self, matchers: &[Matcher]) -> Result<HashMap<LabelSet, TimestampMs>, String> {
        let state = self.head.state.read();
        let series = state.select(&self.tenant, matchers)?.into_iter().flat_map(|buffer| buffer.matching(matchers));
        Ok(series.filter_map(|(labels, series)| Some((labels.clone(), series.first_ts?))).collect())
    }

    /// Brings the newest `stored` sample of each matching series up to date with the head, which may also end or add series.
    pub(crate) fn newest(
        &self,
        stored: Vec<NewSample>,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<Vec<NewSample>, String> {
        let mut newest: BTreeMap<_, _> = stored.into_iter().map(|sample| (sample.labels.clone(), sample)).collect();
        let state = self.head.state.read();
        for (labels, series) in state.select(&self.tenant, matchers)?.into_iter().flat_map(|it| it.matching(matchers)) {
            let Some((ts, point)) = series.newest(range) else { continue };
            if newest.get(labels).is_none_or(|stored| stored.ts < ts) {
                newest.insert(labels.clone(), NewSample { labels: labels.clone(), ts, point });
            }
        }

        let has_ended = |sample: &NewSample| matches!(sample.point, Point::Float(value) if is_stale(value));
        Ok(newest.into_values().filter(|sample| !has_ended(sample)).collect())
    }
}

impl SeriesOverlay for TenantHead {
    fn select(&self, selector: &RemoteSelector, memory: &RemoteMemory) -> Result<Vec<Series>, QueryError> {
        let state = self.head.state.read();
        let mut selected = Vec::new();
        for buffer in state.select(&self.tenant, &selector.matchers).map_err(QueryError::Execution)? {
            for (labels, series) in buffer.matching(&selector.matchers) {
                let series = series.read(labels, selector.range);
                memory
                    .try_grow(size_of::<Series>() + size_of_val(&*series.samples) + size_of_val(&*series.histograms))?;
                selected.push(series);
            }
        }
        Ok(selected)
    }

    fn adjust(&self, _: &mut Series) {}
}

#[cfg(test)]
mod tests {
    use pharos_memory::MemoryBudget;
    use prometheus::Registry;

    use super::*;

    #[test]
    fn the_head_continues_ends_and_adds_to_the_stored_series() {
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let head = Arc::new(Head::new(MemoryBudget::new(1 << 20).loan(), 10_000, metrics));
        let head = TenantHead { head, tenant: TenantId::anonymous() };
        let selector = [Matcher::equal(METRIC_NAME, "up")];
        let labels = |job: &str| LabelSet::from_pairs([(METRIC_NAME, "up"), ("job", job)]);
        let sample = |job, ts| NewSample { labels: labels(job), ts, point: Point::Float(1.0) };
        head.keep(&selector, 100);
        head.write([sample("a", 20), sample("a", 40), sample("b", 5), sample("e", 20)]);
        head.write(pharos_rules::store::markers(vec![labels("c")], 20));

        let stored = Vec::from(["a", "b", "c", "d"].map(|job| sample(job, 10)));
        let expected = [sample("a", 20), sample("b", 10), sample("d", 10), sample("e", 20)];
        assert_eq!(head.newest(stored, &selector, TimeRange::new(0, 30)).unwrap(), expected);
    }

    #[test]
    fn the_head_keeps_what_rules_read_and_drops_its_largest_metric_at_its_limit() {
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let head = Arc::new(Head::new(MemoryBudget::new(1 << 20).loan(), 10_000, metrics));
        let head = TenantHead { head, tenant: TenantId::anonymous() };
        let selector = |name: &str| [Matcher::equal(METRIC_NAME, name)];
        head.keep(&selector("short"), 10);
        head.keep(&selector("long"), 10_000);
        let names = ["short", "long", "unread"];
        for ts in 0..1000 {
            let labels = names.map(|name| LabelSet::from_pairs([(METRIC_NAME, name)]));
            head.write(labels.map(|labels| NewSample { labels, ts, point: Point::Float(1.0) }));
        }
        let counts = names.map(|name| head.first_times(&selector(name)).ok().map(|series| series.len()));
        assert_eq!(counts, [Some(1), None, Some(0)]);
    }
}
