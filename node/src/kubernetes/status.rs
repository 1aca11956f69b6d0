//! What became of each object, for the API and as metrics.

use std::time::{Duration, Instant};

use pharos_model::metrics;
use pharos_model::tenant::ANONYMOUS;
use pharos_operator::{Job, ObjectId, Survivors};
use pharos_replica::off_thread;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};
use serde::Serialize;

use super::applied::{Applied, AppliedObject};
use super::record::{Record, Verdict};
use crate::App;

/// How long one request may relabel targets in order to count them. The remaining jobs have no counts.
const COUNTING_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KubernetesStatus {
    enabled: bool,
    /// Whether the objects have been listed at all.
    listed: bool,
    objects: Vec<ObjectStatus>,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ObjectStatus {
    #[serde(flatten)]
    id: ObjectId,
    tenant: String,
    state: Verdict,
    reason: String,
    generation: u64,
    applied_generation: Option<u64>,
    problems: Vec<String>,
    ignored_fields: Vec<String>,
    jobs: Vec<JobStatus>,
}

#[derive(Debug, Serialize)]
struct JobStatus {
    name: String,
    /// `None` if they are unknown.
    targets: Option<Survivors>,
    /// Where the last target was lost.
    explanation: Option<String>,
}

impl App {
    /// Returns the status of the objects in one namespace or in all, whose tenants `is_visible` accepts.
    pub async fn kubernetes_status(
        &self,
        namespace: Option<String>,
        is_visible: impl Fn(&str) -> bool + Send + 'static,
    ) -> KubernetesStatus {
        let permit = self.kubernetes.counting.clone().lock_owned().await;
        let applied = self.kubernetes.applied();
        let targets = self.kubernetes.discovered.known();
        let enabled = self.kubernetes.enabled.is_some();

        off_thread(move || {
            let _permit = permit;
            let deadline = Instant::now() + COUNTING_MAX;
            let mut is_cut = false;
            let mut count = |job: &Job| {
                is_cut = Instant::now() > deadline;
                Some(job.survivors(targets.get(&job.config.job_name).filter(|_| !is_cut)?))
            };

            let records = applied.records.objects.values();
            let shown = records
                .filter(|it| is_visible(&it.tenant) && namespace.as_ref().is_none_or(|name| *name == it.id.namespace));
            let objects = shown.map(|it| ObjectStatus::of(it, applied.objects.get(&it.id), &mut count)).collect();

            let summary = &applied.records.summary;
            // The leader's warnings can name the namespaces of other tenants.
            let mut warnings = match (is_visible(ANONYMOUS), summary.failing_watches) {
                (true, _) => summary.warnings.clone(),
                (false, 0) => Vec::new(),
                (false, _) => vec!["some objects cannot be read, so the list may be out of date".to_owned()],
            };
            warnings.extend(is_cut.then(|| "there are too many targets to count: select one namespace".to_owned()));
            KubernetesStatus { enabled, listed: applied.records.is_complete, objects, warnings }
        })
        .await
    }
}

impl ObjectStatus {
    fn of(record: &Record, applied: Option<&AppliedObject>, count: &mut impl FnMut(&Job) -> Option<Survivors>) -> Self {
        let job_status = |job: &Job| {
            let name = job.config.job_name.clone();
            let has_failed = applied.is_some_and(|it| {
                it.unavailable.contains_key(&name) || it.translated.failures.lock().contains_key(&name)
            });
            let targets = if has_failed { None } else { count(job) };
            JobStatus { name, targets, explanation: targets.and_then(|survivors| job.explain(survivors)) }
        };

        Self {
            id: record.id.clone(),
            tenant: record.tenant.clone(),
            state: record.verdict,
            reason: record.reason.clone(),
            generation: record.generation,
            applied_generation: record.accepted.as_ref().map(|it| it["metadata"]["generation"].as_u64().unwrap_or(0)),
            problems: applied.map(AppliedObject::problems).unwrap_or_default(),
            ignored_fields: applied.map(|it| it.translated.translation.ignored.clone()).unwrap_or_default(),
            jobs: applied.into_iter().flat_map(AppliedObject::jobs).map(job_status).collect(),
        }
    }
}

pub(super) struct Metrics {
    objects: IntGaugeVec,
    failing_watches: IntGauge,
    sources: IntGauge,
    pub events_dropped: IntCounter,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let metrics = Self {
            objects: metrics::gauges(
                registry,
                "pharos_kubernetes_objects",
                "Objects of the Prometheus Operator by state. A failing one is accepted, but does not work on this node.",
                &["state"],
            )?,
            failing_watches: metrics::gauge(
                registry,
                "pharos_kubernetes_watches_failing",
                "Watches of the Prometheus Operator's objects that fail on the leader of the metadata group.",
            )?,
            sources: metrics::gauge(
                registry,
                "pharos_kubernetes_sources",
                "Secrets and ConfigMaps that this node watches.",
            )?,
            events_dropped: metrics::counter(
                registry,
                "pharos_kubernetes_events_dropped_total",
                "Kubernetes Events that were not created, because their queue was full or the request failed.",
            )?,
        };

        metrics.show(&Applied::default());
        Ok(metrics)
    }

    pub(super) fn show(&self, applied: &Applied) {
        let mut counts = [("accepted", 0), ("failing", 0), ("rejected", 0), ("not_selected", 0)];
        for (id, record) in &applied.records.objects {
            let has_problems = applied.objects.get(id).is_some_and(|object| !object.problems().is_empty());
            let at = match record.verdict {
                Verdict::Accepted => usize::from(has_problems),
                Verdict::Rejected => 2,
                Verdict::NotSelected => 3,
            };
            counts[at].1 += 1;
        }
        counts.iter().for_each(|(state, count)| self.objects.with_label_values(&[*state]).set(*count));
        self.failing_watches.set(applied.records.summary.failing_watches as i64);
        self.sources.set(applied.sources as i64);
    }
}
