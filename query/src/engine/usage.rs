//! Tracking of which clients query which metrics by name. The data is held in memory only and covers the time since
//! startup. It cannot tell that a metric is unused: the node's [`super::ReadObserver`] records the reads for that.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, TenantId, TimestampMs};
use pharos_promql::Expr;
use serde::{Deserialize, Serialize};

/// Maximum number of tracked (metric, client) pairs. When it is exceeded, the least recently used half is evicted.
const USES_MAX: usize = 20_000;
/// Maximum number of metric names recorded per query, so that one query cannot evict all other entries.
const NAMES_MAX: usize = 1000;
/// Maximum text length in bytes. Longer metric names are not tracked. Longer queries are truncated and end with `…`.
const TEXT_BYTES_MAX: usize = 512;

/// One client's usage of one metric.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricUse {
    /// The client's address.
    pub client: String,
    pub queries: u64,
    pub last_ms: TimestampMs,
    pub last_query: String,
}

impl MetricUse {
    /// Merges the entries from several nodes into one per client, most recent first.
    pub fn merge(uses: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut uses: Vec<_> = uses.into_iter().collect();
        uses.sort_by(|a, b| a.client.cmp(&b.client).then(b.last_ms.cmp(&a.last_ms)));
        uses.dedup_by(|earlier, latest| {
            let is_same = earlier.client == latest.client;
            latest.queries += if is_same { earlier.queries } else { 0 };
            is_same
        });
        uses.sort_by_key(|it| std::cmp::Reverse(it.last_ms));
        uses
    }
}

/// Usage entries, keyed by tenant, metric and client.
#[derive(Debug, Default)]
pub(super) struct MetricUsage(Mutex<BTreeMap<(TenantId, String, String), MetricUse>>);

impl MetricUsage {
    /// Counts a query once for each metric that it names. Returns the number of entries that were evicted.
    pub(super) fn record(&self, tenant: &TenantId, client: &str, text: &str, tree: &Expr, now: TimestampMs) -> usize {
        let (kept, rest) = text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX));
        let text = if rest.is_empty() { kept.to_owned() } else { format!("{kept}…") };
        let names = metric_names(tree);
        let mut evicted = 0;
        let mut uses = self.0.lock();
        for name in names.into_iter().take(NAMES_MAX) {
            let key = (tenant.clone(), name.to_owned(), client.to_owned());
            let queries = uses.get(&key).map_or(0, |before| before.queries) + 1;
            uses.insert(key, MetricUse { client: client.to_owned(), queries, last_ms: now, last_query: text.clone() });
            if uses.len() > USES_MAX {
                let mut times: Vec<_> = uses.values().map(|it| it.last_ms).collect();
                let median_ms = *times.select_nth_unstable(USES_MAX / 2).1;
                uses.retain(|_, it| it.last_ms > median_ms);
                evicted += times.len() - uses.len();
            }
        }
        evicted
    }

    pub(super) fn forget(&self, tenant: &TenantId) {
        self.0.lock().retain(|(of, ..), _| of != tenant);
    }

    pub(super) fn of(&self, tenant: &TenantId, metric: &str) -> Vec<MetricUse> {
        let uses = self.0.lock();
        let from = uses.range((tenant.clone(), metric.to_owned(), String::new())..);
        from.take_while(|((of, name, _), _)| of == tenant && name == metric).map(|(_, it)| it.clone()).collect()
    }
}

/// Returns the metric names that a query matches exactly. Regular expressions are ignored, because only storage knows
/// which names they match.
fn metric_names(tree: &Expr) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    tree.walk(&mut |expr| {
        let matchers = expr.selector().into_iter().flat_map(|selector| &selector.matchers);
        let named = matchers.filter(|it| it.name == METRIC_NAME && it.op == MatchOp::Equal);
        names.extend(named.map(|it| it.value.as_str()).filter(|name| name.len() <= TEXT_BYTES_MAX));
    });
    names
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;

    fn evaluate(usage: &MetricUsage, client: &str, text: &str, now: TimestampMs) -> usize {
        let tree = parse_expr(text, &ParserOptions::default()).unwrap();
        usage.record(&TenantId::anonymous(), client, text, &tree, now)
    }

    fn shown(uses: Vec<MetricUse>) -> Vec<String> {
        uses.iter().map(|it| format!("{} {} {} {}", it.client, it.queries, it.last_ms, it.last_query)).collect()
    }

    #[test]
    fn a_query_counts_once_for_each_metric_that_it_names() {
        let usage = MetricUsage::default();
        evaluate(&usage, "x", "a / rate(a[5m]) + {'a.b'}", 1);
        evaluate(&usage, "x", "max_over_time(a[1h:])", 2);
        evaluate(&usage, "y", "a + {__name__=~'c'}", 3);
        let of = |metric| shown(usage.of(&TenantId::anonymous(), metric));
        assert_eq!(of("a"), ["x 2 2 max_over_time(a[1h:])", "y 1 3 a + {__name__=~'c'}"]);
        assert_eq!((of("a.b").len(), of("c").len()), (1, 0));
        assert_eq!(usage.of(&TenantId::new("other").unwrap(), "a"), []);
    }

    #[test]
    fn a_huge_query_counts_for_some_of_its_metrics_and_is_seen_to_be_cut() {
        let usage = MetricUsage::default();
        let sum = |from: usize| (from..from + 40).map(|at| format!("m{at}")).collect::<Vec<_>>().join("+");
        let sums: Vec<_> = (0..30).map(|at| format!("({})", sum(at * 40))).collect();
        evaluate(&usage, "x", &sums.join("+"), 1);
        assert_eq!(usage.0.lock().len(), NAMES_MAX);
        let text = usage.of(&TenantId::anonymous(), "m0").remove(0).last_query;
        assert_eq!(text.strip_suffix('…').map(str::len), Some(TEXT_BYTES_MAX));
    }

    #[test]
    fn the_least_recently_queried_metric_is_evicted() {
        let usage = MetricUsage::default();
        let evicted: usize = (0..=USES_MAX).map(|at| evaluate(&usage, "x", &format!("m{at}"), at as i64)).sum();
        assert_eq!(evicted, USES_MAX / 2 + 1);
        let is_kept = |at: usize| !usage.of(&TenantId::anonymous(), &format!("m{at}")).is_empty();
        assert_eq!([0, USES_MAX / 2, USES_MAX / 2 + 1, USES_MAX].map(is_kept), [false, false, true, true]);
    }

    #[test]
    fn the_usage_of_one_client_is_summed_across_nodes() {
        let seen = |client: &str, queries, last_ms| MetricUse {
            client: client.to_owned(),
            queries,
            last_ms,
            last_query: format!("q{last_ms}"),
        };
        let merged = MetricUse::merge([seen("x", 2, 5), seen("y", 1, 9), seen("x", 3, 7)]);
        assert_eq!(shown(merged), ["y 1 9 q9", "x 5 7 q7"]);
    }
}
