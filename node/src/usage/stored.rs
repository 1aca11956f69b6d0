//! Reads the usage series of a tenant back.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::{METRIC_NAME, USAGE_METRIC};
use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};
use pharos_query::{Engine, Point, QueryError, QueryOptions, Value};
use pharos_watch::Latest;
use serde::Serialize;

use super::heartbeats::{Heartbeats, Member, NODE_LABEL};
use super::pending::Target;
use super::{QUANTITY_LABEL, Reads};
use crate::Node;

/// A node has left a gap if it is silent for this many intervals, and for the time that a restart takes.
const SILENT_INTERVALS_MAX: u32 = 3;
const RESTART_MS: i64 = 60_000;

/// What the nodes have recorded of a tenant.
#[derive(Debug)]
pub struct Stored {
    pub period: Option<(TimestampMs, TimestampMs)>,
    /// Why reads may be missing.
    pub problems: Vec<String>,
    /// Whether reads are known to be missing.
    pub lacks_reads: bool,
    pub(super) uses: BTreeMap<Target, Use>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Use {
    pub last_read_ms: Option<TimestampMs>,
    pub readers: BTreeSet<String>,
}

impl Use {
    pub(super) fn add(&mut self, other: &Self) {
        self.last_read_ms = self.last_read_ms.max(other.last_read_ms);
        self.readers.extend(other.readers.iter().cloned());
    }
}

impl Stored {
    pub async fn read(reads: &Reads, engine: &Engine, tenant: &TenantId, since_ms: i64) -> Result<Self, QueryError> {
        let now_ms = reads.node.clock().now_ms();
        let options = QueryOptions { is_unobserved: true, ..QueryOptions::default() };

        // The heartbeats are read first, so that the reads cover at least their period.
        let matchers = vec![
            Matcher::equal(METRIC_NAME, USAGE_METRIC),
            Matcher::equal("reader", ""),
            Matcher::equal(QUANTITY_LABEL, ""),
        ];
        let range = TimeRange::new(now_ms - since_ms + 1, now_ms);
        let of_nodes = engine.samples(tenant, matchers, range, options.clone()).await?;
        let text = format!("max_over_time({USAGE_METRIC}{{reader!=\"\"}}[{since_ms}ms])");
        let of_reads = engine.instant(tenant, &text, now_ms, options).await?;
        let (Value::Matrix(series), Value::Vector(elements)) = (of_nodes.value, of_reads.value) else {
            unreachable!("samples are a matrix, and a function of a range is a vector")
        };

        let heartbeats = series.into_iter().map(|it| (it.labels.get_or_empty(NODE_LABEL).to_owned(), it.samples));
        let heartbeats = Heartbeats(heartbeats.collect());
        let silence_max = reads.interval.saturating_mul(SILENT_INTERVALS_MAX);
        let mut problems: Vec<String> = heartbeats.shortfall(since_ms, reads.recorder.is_some()).into_iter().collect();
        problems.extend(heartbeats.problems(
            &members(&reads.node),
            now_ms,
            silence_max.as_millis() as i64 + RESTART_MS,
        ));
        problems.extend(of_nodes.warnings.into_iter().chain(of_reads.warnings).map(|warning| warning.text));
        let mut uses = BTreeMap::<Target, Use>::new();
        for element in elements {
            let Point::Float(seconds) = element.point else { continue };
            let label = |name: &str| element.labels.get_or_empty(name).to_owned();
            let target = match element.labels.get("selector") {
                Some(selector) => Target::Selector(selector.to_owned()),
                None => Target::Metric(label("metric")),
            };
            let last_read_ms = Some((seconds * 1000.0).round() as TimestampMs);
            uses.entry(target).or_default().add(&Use { last_read_ms, readers: BTreeSet::from([label("reader")]) });
        }

        Ok(Self { period: heartbeats.period(), problems, lacks_reads: heartbeats.have_loss(), uses })
    }

    /// Returns each name or selector that was read, with the time of its last read.
    pub fn last_reads(&self) -> impl Iterator<Item = (&str, TimestampMs)> {
        self.uses.iter().filter_map(|(target, used)| Some((target.label().1, used.last_read_ms?)))
    }
}

fn members(node: &Node) -> Vec<Member> {
    let topology = node.meta().topology().latest();
    topology.current_members().map(|it| Member { id: it.spec.id.to_string(), since_ms: it.since_ms }).collect()
}
