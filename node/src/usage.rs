//! Finds out which metrics are read, and what dropping others would save and break.
//! `docs/adr/0048-unused-metrics.md` has the reasons.

mod heartbeats;
mod index;
mod metric_rules;
mod pending;
mod preview;
mod recorder;
mod report;
mod series_bound;
mod standing_readers;
mod stored;
mod stored_drops;
mod tenant_series;

use std::sync::Arc;
use std::time::Duration;

use pharos_model::labels::{METRIC_NAME, USAGE_METRIC};
use pharos_model::selector::names_of;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{MatchOp, Matcher, ReadScope, TenantId, TenantScope, TimeRange, TimestampMs};
use pharos_query::engine::{ReadObserver, Reader};
use pharos_query::{Warning, WarningKind};
use prometheus::Registry;

use crate::flags::ServerFlags;
use crate::{App, LookupGate, Node, dropping};
pub use metric_rules::MetricRules;
pub use preview::{DropPreview, TenantPreview};
use recorder::Recorder;
pub use report::{UsageReport, UsageRequest};
pub use standing_readers::words;
pub use stored::Stored;

/// Grafana adds a matcher on this label to the previews that it draws of all metrics.
const IGNORE_USAGE_LABEL: &str = "__ignore_usage__";
/// The label of the usage series that describe a tenant's size instead of its reads.
const QUANTITY_LABEL: &str = "quantity";

/// Sees every read of this node.
#[derive(Debug)]
pub struct Reads {
    node: Arc<Node>,
    lookups: Arc<LookupGate>,
    /// `None` without `--query.record-usage`.
    recorder: Option<Recorder>,
    /// How often reads are stored.
    interval: Duration,
}

impl Reads {
    pub fn new(
        node: Arc<Node>,
        lookups: Arc<LookupGate>,
        flags: &ServerFlags,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let recorder = flags.query_records_usage.then(|| Recorder::new(registry)).transpose()?;
        Ok(Self { node, lookups, recorder, interval: flags.query_usage_interval })
    }
}

impl ReadObserver for Reads {
    fn is_active(&self) -> bool {
        self.recorder.is_some() || !self.node.drop_rules().is_empty() || self.lacks_history()
    }

    fn observe(&self, scope: &ReadScope, reader: Reader, selectors: &[&[Matcher]]) -> Vec<Warning> {
        if let Some(recorder) = &self.recorder {
            recorder.record(scope, reader, selectors, self.node.clock().now_ms());
        }
        let mut warnings = dropping::warnings(self.node.drop_rules(), scope, selectors);
        // The times of these reads are not known here.
        if matches!(reader, Reader::Sql | Reader::RemoteRead | Reader::Lookup) {
            let of_all_times = self.observe_times(scope, TimeRange::ALL, None);
            warnings.extend(of_all_times.into_iter().filter(|warning| warning.kind == WarningKind::Importing));
        }
        warnings
    }

    fn lacks_history(&self) -> bool {
        self.node.old_history.is_incomplete()
    }

    fn observe_times(&self, scope: &ReadScope, range: TimeRange, newest_at: Option<TimestampMs>) -> Vec<Warning> {
        let is_concerned = scope.tenants().iter().any(|part| part.tenant.as_str() == ANONYMOUS);
        if is_concerned { self.node.old_history.warnings(range, newest_at) } else { Vec::new() }
    }

    fn ran(&self, tenant: &TenantId, duration: Duration) {
        self.node.usage.rates.count_query(tenant, duration, self.node.clock().monotonic());
    }
}

impl App {
    /// Accounts for a read that the query engine does not see, and returns its warnings.
    pub fn observe_read<'a>(
        &self,
        scope: &ReadScope,
        reader: Reader,
        selectors: impl IntoIterator<Item = &'a Vec<Matcher>>,
    ) -> Vec<Warning> {
        if !self.reads.is_active() {
            return Vec::new();
        }
        self.reads.observe(scope, reader, &selectors.into_iter().map(Vec::as_slice).collect::<Vec<_>>())
    }
}

/// Excludes the usage series from the grants with matchers that would let them through. Their labels name the metrics
/// of the whole tenant. The scope must not have limits yet. A view adds `view_label` to those series too.
pub fn without_usage_series(scope: ReadScope, view_label: Option<&str>) -> ReadScope {
    let lets_through = |it: &Matcher| match it.name.as_str() {
        METRIC_NAME => it.matches(USAGE_METRIC),
        "reader" | "metric" | "selector" | QUANTITY_LABEL => true,
        name => it.matches_empty() || view_label == Some(name),
    };
    let is_exposed = |part: &TenantScope| !part.matchers.is_empty() && part.matchers.iter().all(lets_through);
    if !scope.tenants().iter().any(is_exposed) {
        return scope;
    }
    let mut parts = scope.tenants().to_vec();
    for part in &mut parts {
        if is_exposed(part) {
            part.matchers.push(Matcher::new(MatchOp::NotEqual, METRIC_NAME, USAGE_METRIC).expect("it is no pattern"));
        }
    }
    ReadScope::new(parts).expect("the tenants are those of a scope")
}

/// Returns whether a read only looks around, as a metric browser or the variable of a dashboard does.
fn is_browsing(reader: Reader, selector: &[Matcher]) -> bool {
    let is_search = reader == Reader::Lookup && names_of(selector).is_none();
    is_search || selector.iter().any(|matcher| matcher.name == IGNORE_USAGE_LABEL)
}

/// Returns whether a matcher says which metrics are meant, unlike `__name__=~".+"` and `__name__!="x"`.
fn limits_name(matcher: &Matcher) -> bool {
    matcher.name == METRIC_NAME && !matcher.matches_empty() && !["", ".+"].contains(&matcher.value.as_str())
}
