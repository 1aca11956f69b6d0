//! The store through which rules query and write the cluster's data.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_alerting::budget::{Account, Use};
use pharos_append::{FreshSample, RejectReason, SampleBatch, SamplePosition, Sink};
use pharos_auth::Authenticator;
use pharos_ingest::receive::Receiver;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, Layout, Matcher, ReadScope, Sample, TenantId, TimeRange, TimestampMs, partition};
use pharos_overload::Deadlines;
use pharos_promql::{Expr, parse_expr};
use pharos_query::engine::{QueryOrigin, Reader};
use pharos_query::{Engine, QueryOptions, Resolution, SharedScans, Value, VectorElement, Warning, WarningKind};
use pharos_replica::leader_costs::{RuleCosts, RuleGroupCost};
use pharos_replica::outage::Outage;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::doubt::{Doubt, Effect};
use pharos_rules::emergency_alerts::EmergencyAlerts;
use pharos_rules::gap::Gap;
use pharos_rules::group::Rule;
use pharos_rules::input_warning::{InputWarning, InputWarningKind};
use pharos_rules::late_sources::LateSources;
use pharos_rules::store::{NewSample, RejectedSample, RuleInput, Store, markers};

use super::outage_reads::OutageReads;
use super::source_access::SourceAccess;
use crate::old_history::Evaluation;
use crate::read::index_query::abandoned;
use crate::{IndexRequest, Newest, NewestValue, Node, dropping};

/// Maximum size of the texts that a rule of a tenant expands for one alert, and for all alerts that it omits.
const UPLOADED_EXPANDED_BYTES_MAX: usize = 16 << 20;

/// A dropped series counts as ended at the latest this long after its newest sample.
const RECENT_MS: i64 = 3_600_000;

/// The rules' view of one tenant's series.
#[derive(Clone, Debug)]
pub struct ClusterStore {
    pub engine: Arc<Engine>,
    pub node: Arc<Node>,
    /// Has the cache of series handles, through which samples are written.
    pub receiver: Arc<Receiver>,
    pub tenant: TenantId,
    /// The tenants that the group's queries read instead of `tenant`.
    pub sources: Option<ReadScope>,
    /// What decides whether the group may still read those. Only a store without uploaded rules may lack `auth`.
    pub auth: Option<Arc<Authenticator>>,
    pub source_access: Option<Arc<SourceAccess>>,
    /// The memory budget that reads of earlier samples are charged to.
    pub memory: MemoryBudget,
    /// The scans that are shared by rules which are evaluated together.
    pub shared_scans: Option<Arc<SharedScans>>,
    /// The rule group that issues the queries.
    pub origin: Option<Arc<QueryOrigin>>,
    /// The expressions of the group's rules by their source, in canonical form and parsed. They are cached because each
    /// is evaluated repeatedly and compiling regular expressions is slow.
    pub parsed: Arc<HashMap<String, (String, Expr)>>,
    /// The interval of the group, and the name and the source of each of its rules.
    pub group: Option<Arc<(i64, Vec<[String; 2]>)>>,
    /// The memory of the group's alerts.
    pub alert_account: Option<Arc<Account>>,
    /// The costs of all groups, and that of this one.
    pub costs: Arc<RuleCosts>,
    pub group_cost: Option<Arc<RuleGroupCost>>,
    /// Set in an emergency evaluation, whose reads need no quorum.
    pub outage_reads: Option<Arc<OutageReads>>,
}

impl Store for ClusterStore {
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>> {
        self.read(move |outage| Box::pin(self.query_during(outage, expression, at)))
    }

    fn together(&self) -> Option<Box<dyn Store>> {
        Some(Box::new(Self { shared_scans: Some(self.engine.shared_scans()), ..self.clone() }))
    }

    fn of_group(&self, configured: &ConfiguredGroup) -> Option<Arc<dyn Store>> {
        let ConfiguredGroup { file, file_key, group, interval_ms } = configured;
        let origin = QueryOrigin::RuleGroup { file: file.clone(), name: group.name.clone() };

        let parser = &self.engine.options().parser;
        // An expression that does not parse reports its error when it is evaluated.
        let parse = |rule: &Rule| {
            Some((rule.source().to_owned(), (rule.query().to_owned(), parse_expr(rule.source(), parser).ok()?)))
        };
        // Cached patterns are in no memory budget, so uploaded rules are parsed for each evaluation.
        let parsed = group.rules.iter().filter(|_| !self.has_uploaded_rules()).filter_map(parse);

        let sources = ReadScope::new(group.source_tenants.iter().cloned().map(Into::into).collect());
        let source_access = self.auth.as_ref().and_then(|auth| SourceAccess::of_group(auth, &self.tenant, configured));
        let partition =
            partition::of_rule_group(&self.tenant, file_key, &group.name, self.node.cluster.cluster().partitions);
        let names = group.rules.iter().map(|rule| [rule.name(), rule.source()].map(str::to_owned));
        let interval = Duration::from_millis(interval_ms.unsigned_abs());
        Some(Arc::new(Self {
            // An emergency evaluation does not follow the leaderships.
            group_cost: self.outage_reads.is_none().then(|| self.costs.add_group(partition, interval)),
            sources,
            source_access: source_access.map(Arc::new),
            origin: Some(Arc::new(origin)),
            parsed: Arc::new(parsed.collect()),
            group: Some(Arc::new((*interval_ms, names.collect()))),
            alert_account: Some(Arc::new(self.node.alert_budget.account(self.tenant.as_str(), Use::Rules))),
            ..self.clone()
        }))
    }

    fn write(&self, samples: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>> {
        Box::pin(async move { self.append(samples, false).await })
    }

    fn newest(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        self.read(move |outage| {
            let request = self.lookup(matchers.clone(), range, outage);
            Box::pin(async move {
                let found = self.node.newest(request).await.map_err(|error| error.to_string())?;
                Ok(found.into_iter().map(new_sample).collect())
            })
        })
    }

    fn abandoned(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        Box::pin(async move {
            let found = abandoned(&*self.node.source, &self.lookup(matchers, range, self.outage().await?)).await;
            Ok(found.map_err(|error| error.to_string())?.into_iter().map(new_sample).collect())
        })
    }

    fn gaps(&self) -> Vec<Gap> {
        self.node.gaps_of(&self.tenant, || self.layout_of(&self.tenant))
    }

    fn late_sources(&self, at: TimestampMs) -> BoxFuture<'_, Vec<LateSources>> {
        Box::pin(async move {
            let scope = self.sources.clone().unwrap_or_else(|| ReadScope::of(self.tenant.clone()));
            let mut late = Vec::new();
            for part in scope.tenants() {
                late.extend(self.node.late_sources(&part.tenant, at).await);
            }
            late
        })
    }

    fn emergency_alerts(&self, group: Arc<str>) -> BoxFuture<'_, Option<Arc<EmergencyAlerts>>> {
        Box::pin(async move { self.node.emergency.alerts_to_adopt(&self.tenant, &group).await })
    }

    fn deadlines(&self) -> Option<&Deadlines> {
        Some(&self.node.deadlines)
    }

    fn alert_account(&self) -> Option<&Account> {
        self.alert_account.as_deref()
    }

    fn tenant_alert_bytes_max(&self) -> usize {
        let limit = self.has_uploaded_rules().then(|| self.node.limits().of(&self.tenant).ruler_max_alerts_size_bytes);
        limit.flatten().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    fn expanded_bytes_max(&self) -> usize {
        if self.has_uploaded_rules() { UPLOADED_EXPANDED_BYTES_MAX } else { usize::MAX }
    }

    fn end(&self, series: Vec<LabelSet>, ts: TimestampMs) -> BoxFuture<'_, Result<(), String>> {
        // The markers of a removed group are written after a delay, and would recreate the series of a deleted tenant.
        let is_deleted = self.node.meta().deletions().get(self.tenant.as_str()).is_some_and(|it| ts < it.id as i64);
        Box::pin(
            async move { if is_deleted { Ok(()) } else { self.append(markers(series, ts), true).await.map(drop) } },
        )
    }
}

fn new_sample((labels, newest): (LabelSet, Newest)) -> NewSample {
    let point = match newest.value {
        NewestValue::Float(value) => Point::Float(value),
        NewestValue::Histogram(histogram) => Point::Histogram(histogram),
    };
    NewSample { labels, ts: newest.ts, point }
}

/// Returns what a warning says about the input of a rule. Like Prometheus, a rule ignores those about its expression.
fn input_warning(Warning { kind, text }: Warning) -> Option<InputWarning> {
    use WarningKind as K;
    let kind = match kind {
        K::Partial
        | K::RemoteStore
        | K::Importing
        | K::LostFile
        | K::Expired
        | K::Undercount
        | K::Truncated
        | K::Unknown
        | K::Lookback => InputWarningKind::Missing,
        K::Downsampled => InputWarningKind::Estimated,
        K::AllDropped | K::SomeDropped => InputWarningKind::Dropped,
        K::MixedKinds | K::PromQl => return None,
    };
    Some(InputWarning { kind, text })
}

impl ClusterStore {
    /// Returns the layout of a tenant in the current era.
    pub(crate) fn layout_of(&self, tenant: &TenantId) -> Layout {
        let meta = self.node.meta();
        let schedule = meta.schedule();
        let era = schedule.era_at(self.node.clock().now_ms());
        meta.layouts_of(tenant).unwrap_or_else(|| schedule.of_wide_tenant(tenant)).in_era(era)
    }

    /// Runs `read`, which gets the outage that it must work around in an emergency evaluation.
    fn read<'a, T: Send + 'a>(
        &'a self,
        read: impl Fn(Option<Arc<Outage>>) -> BoxFuture<'a, Result<T, String>> + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, String>> {
        match &self.outage_reads {
            None => read(None),
            Some(reads) => Box::pin(reads.read(&self.node, move |outage| read(Some(outage)))),
        }
    }

    async fn query_during(
        &self,
        outage: Option<Arc<Outage>>,
        expression: &str,
        at: TimestampMs,
    ) -> Result<RuleInput, String> {
        if let Some(access) = &self.source_access {
            access.check(&self.node)?;
        }

        let shared_scans = self.shared_scans.clone();
        let origin = self.origin.clone();
        let source = outage.map(|outage| self.node.source_during(&outage));
        let options = QueryOptions {
            source,
            overlay: self.outage_reads.as_ref().map(|reads| reads.overlay.clone()),
            shared_scans,
            origin,
            reader: Reader::Rule,
            resolution: Resolution::RawFirst,
            scope: self.scope(),
            requires_recent_remote: true,
            ..QueryOptions::default()
        };

        let outcome = match self.parsed.get(expression) {
            Some((shown, tree)) => self.engine.instant_parsed(&self.tenant, shown, tree, at, options).await,
            None => self.engine.instant(&self.tenant, expression, at, options).await,
        };
        let outcome = outcome.map_err(|error| self.node.counted(error).to_string())?;
        if outcome.warnings.iter().any(|warning| warning.kind == WarningKind::AllDropped) {
            Box::pin(self.check_dropped(expression, at)).await?;
        }
        let elements = elements(outcome.value)?;
        if let Some(cost) = &self.group_cost {
            cost.add_query(at, outcome.stats.peak_samples, elements.len());
        }
        let reads_pending = outcome.warnings.iter().any(|warning| warning.kind == WarningKind::Importing);
        let warnings = outcome.warnings.into_iter().filter_map(input_warning).collect();
        let mut input = RuleInput { elements, warnings, ..RuleInput::default() };
        if self.waits_for_history(expression, reads_pending) {
            let reason = "its input depends on the history of Prometheus, which is still being imported";
            input.doubts.add_for_labels(&LabelSet::empty(), Doubt::new(Effect::HoldsAll, reason));
            input
                .warnings
                .push(InputWarning { kind: InputWarningKind::Held, text: format!("the rule waits, because {reason}") });
        }
        Ok(input)
    }

    fn waits_for_history(&self, expression: &str, reads_pending: bool) -> bool {
        let history = &self.node.old_history;
        let now_ms = self.node.clock().now_ms();
        // The rules of other tenants have other series, and the operator's alert must not name them.
        let group = self.group.as_deref().filter(|_| !self.has_uploaded_rules());
        let Some((interval_ms, rules)) = group.filter(|_| history.concerns_rules(now_ms) || reads_pending) else {
            return reads_pending;
        };

        let inputs = self.engine.inputs(expression).map(|inputs| inputs.selectors).unwrap_or_default();
        let selectors = Vec::from_iter(inputs.into_iter().map(|(matchers, _)| matchers));
        let mut waits = reads_pending;
        for [name, _] in rules.iter().filter(|[_, source]| source == expression) {
            let evaluation = Evaluation { name, expression, interval_ms: *interval_ms, now_ms, reads_pending };
            waits |= history.holds(evaluation, &selectors);
        }
        waits
    }

    fn lookup(&self, matchers: Vec<Matcher>, range: TimeRange, outage: Option<Arc<Outage>>) -> IndexRequest {
        let memory = Arc::new(self.memory.account(MemoryKind::Metadata));
        IndexRequest {
            tenant: self.tenant.clone(),
            matcher_sets: vec![matchers],
            range,
            limit: usize::MAX,
            memory,
            outage,
        }
    }

    /// Rule files belong to the operator, so the limits of tenants apply only to uploaded rules.
    fn scope(&self) -> Option<ReadScope> {
        let scope = || self.sources.clone().unwrap_or_else(|| ReadScope::of(self.tenant.clone()));
        self.has_uploaded_rules().then(|| self.node.limit_reads(scope()))
    }

    async fn outage(&self) -> Result<Option<Arc<Outage>>, String> {
        let Some(reads) = &self.outage_reads else { return Ok(None) };
        reads.survey(&self.node).await.map(Some)
    }

    fn has_uploaded_rules(&self) -> bool {
        self.tenant.as_str() != ANONYMOUS
    }

    /// Fails if `drop.yml` has left a selector without series, because the rule would otherwise silently never fire.
    /// The series are looked up, because those that rules record are not dropped.
    async fn check_dropped(&self, expression: &str, at: TimestampMs) -> Result<(), String> {
        let scope = self.scope().unwrap_or_else(|| ReadScope::of(self.tenant.clone()));
        let selectors = self.engine.inputs(expression).map(|inputs| inputs.selectors).unwrap_or_default();
        for (selector, reach_ms) in selectors {
            let Some(error) = dropping::rule_error(self.node.drop_rules(), &scope, &selector) else { continue };
            let range = TimeRange::new(at.saturating_sub(reach_ms.min(RECENT_MS)), at);
            let request = self.lookup(selector, range, self.outage().await?);
            if self.node.scoped(&scope).newest(request).await.map_err(|error| error.to_string())?.is_empty() {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn append(&self, samples: Vec<NewSample>, in_order_only: bool) -> Result<Vec<RejectedSample>, String> {
        let mut batch = SampleBatch { tenant: self.tenant.clone(), in_order_only, ..SampleBatch::default() };
        // The index in `samples` of each sample in the batch.
        let mut indices = Vec::with_capacity(samples.len());
        let mut rejected = Vec::new();

        for (index, NewSample { labels, ts, point }) in samples.into_iter().enumerate() {
            let value = match point {
                Point::Float(value) => value,
                Point::Histogram(histogram) => match PackedHistogram::try_from(&*histogram) {
                    Ok(packed) => {
                        batch.histograms.fresh.push((indices.len(), packed));
                        0.0
                    }
                    // The difference of two histograms may have negative buckets, which cannot be stored.
                    Err(error) => {
                        rejected.push(RejectedSample { position: index, reason: error.to_string() });
                        continue;
                    }
                },
            };
            indices.push(index);
            batch.fresh.push(FreshSample { labels, sample: Sample { ts, value } });
        }

        // A staleness marker is the last sample of its series, so its handle is not worth caching.
        let outcome = if in_order_only {
            self.node.router().append(Arc::new(batch)).await
        } else {
            self.receiver.append_labelled(&batch).await
        };
        let outcome = outcome.map_err(|error| error.to_string())?;

        let stored = indices.len().saturating_sub(outcome.rejected.len());
        self.node.usage.rates.of_rules.add(&self.tenant, stored, self.node.clock().monotonic());

        rejected.extend(outcome.rejected.into_iter().filter_map(|(index, refusal)| match index {
            SamplePosition::Fresh(index) => {
                let limit = outcome.limit_refusal.clone().filter(|_| refusal == RejectReason::SeriesLimit);
                Some(RejectedSample { position: indices[index], reason: limit.unwrap_or_else(|| refusal.to_string()) })
            }
            SamplePosition::Known(_) => None,
        }));
        Ok(rejected)
    }
}

/// Converts a query result to the elements that a rule works with.
pub fn elements(value: Value) -> Result<Vec<Element>, String> {
    match value {
        Value::Vector(elements) => Ok(elements.into_iter().map(element).collect()),
        Value::Scalar(scalar) => Ok(vec![Element { labels: LabelSet::empty(), point: Point::Float(scalar.value) }]),
        Value::String { .. } | Value::Matrix(_) => Err("rule result is not a vector or scalar".to_owned()),
    }
}

fn element(VectorElement { labels, point, .. }: VectorElement) -> Element {
    let point = match point {
        pharos_query::Point::Float(value) => Point::Float(value),
        pharos_query::Point::Histogram(histogram) => Point::Histogram(histogram),
    };
    Element { labels, point }
}
