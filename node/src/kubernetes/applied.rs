//! The jobs, rule groups and routes that the accepted objects give on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_config::{Loaded, ScrapeConfig};
use pharos_ingest::scrape::PoolError;
use pharos_model::TenantId;
use pharos_model::tenant::ANONYMOUS;
use pharos_operator::{Job, ObjectId, Output, Rejection};

use super::record::Records;
use super::sources::SourceWatches;
use super::translator::{Translated, Translator};
use crate::alerting::objects::{AlertingObjects, ObjectsByTenant, Routing};

#[derive(Default)]
pub(crate) struct Applied {
    pub(super) records: Arc<Records>,
    pub(super) objects: BTreeMap<ObjectId, AppliedObject>,
    pub jobs: Vec<Arc<ScrapeConfig>>,
    pub alerting: Arc<ObjectsByTenant>,
    /// The external labels of the adopted object.
    pub(super) external_labels: BTreeMap<String, String>,
    /// Whether the records come from the metadata or from a complete list.
    pub(super) is_listed: bool,
    /// Whether the watch of each Secret and ConfigMap has had a response or a failure.
    pub(super) has_sources: bool,
    /// The number of Secrets and ConfigMaps that are watched.
    pub(super) sources: usize,
}

pub(super) struct AppliedObject {
    pub translated: Arc<Translated>,
    /// Why jobs or receivers lack a Secret, by their names.
    pub unavailable: BTreeMap<String, String>,
}

impl Applied {
    pub(super) fn of(records: Arc<Records>, translator: &mut Translator, sources: &SourceWatches) -> Self {
        let mut objects = BTreeMap::new();
        let mut jobs = Vec::new();
        let mut alerting = ObjectsByTenant::new();
        for (id, record) in &records.objects {
            let (Some(object), Ok(tenant)) = (&record.accepted, TenantId::new(&record.tenant)) else { continue };
            let translated = translator.get(id, object, &tenant, &sources.values);
            match &translated.translation.outcome {
                Ok(Output::Jobs(own)) => jobs.extend(own.iter().map(|job| job.config.clone())),
                Ok(Output::Rules(groups)) => {
                    let all = &mut Arc::make_mut(alerting.entry(record.tenant.clone()).or_default()).groups;
                    all.extend(groups.iter().cloned());
                }
                Ok(Output::Alerting(fragment)) => {
                    let routing = Routing { fragment: fragment.clone().into(), failures: translated.failures.clone() };
                    Arc::make_mut(alerting.entry(record.tenant.clone()).or_default()).routings.push(routing);
                }
                Err(_) => {}
            }
            objects.insert(id.clone(), AppliedObject { translated, unavailable: BTreeMap::new() });
        }

        let external_labels = translator.policy.global.external_labels.iter();
        let external_labels = external_labels.map(|(name, value)| (name.clone(), value.clone())).collect();
        Self { records, objects, jobs, alerting: Arc::new(alerting), external_labels, ..Self::default() }
    }

    /// Adds the state of the watches, once they have been started for these objects.
    pub(super) fn explain(&mut self, sources: &SourceWatches) {
        (self.has_sources, self.sources) = (sources.is_settled(), sources.count());
        for AppliedObject { translated, unavailable } in self.objects.values_mut() {
            for (name, rejection) in &translated.translation.unavailable {
                let reason = match rejection {
                    Rejection::Missing(reference) => sources.absence(reference),
                    other => other.to_string(),
                };
                unavailable.insert(name.clone(), reason);
            }
        }
    }

    pub(crate) fn of_anonymous(&self) -> Arc<AlertingObjects> {
        self.alerting.get(ANONYMOUS).cloned().unwrap_or_default()
    }

    /// Adds the external labels of the adopted object that a configuration does not set itself.
    pub(crate) fn add_external_labels(&self, loaded: &mut Loaded) {
        for (name, value) in &self.external_labels {
            loaded.config.global.external_labels.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }

    /// Returns whether a job lacks a Secret or an HTTP client.
    pub(crate) fn is_failing(&self, job: &str) -> bool {
        self.objects
            .values()
            .any(|it| it.unavailable.contains_key(job) || it.translated.failures.lock().contains_key(job))
    }

    /// Returns whether even the names of some jobs are unknown, as without the Secret of `additionalScrapeConfigs`.
    pub(crate) fn lacks_jobs(&self) -> bool {
        self.objects.values().any(|object| {
            let has_no_jobs =
                matches!(&object.translated.translation.outcome, Ok(Output::Jobs(jobs)) if jobs.is_empty());
            has_no_jobs && !object.unavailable.is_empty()
        })
    }

    /// Records the jobs for which no HTTP client could be built.
    pub(crate) fn note_failed_jobs(&self, failed: &[PoolError]) {
        let failed: BTreeMap<_, _> = failed.iter().map(|error| (&error.job, error.source.to_string())).collect();
        for object in self.objects.values().filter(|object| !object.jobs().is_empty()) {
            let names = object.jobs().iter().map(|job| &job.config.job_name);
            let failures = names.filter_map(|name| Some((name.clone(), failed.get(name)?.clone())));
            *object.translated.failures.lock() = failures.collect();
        }
    }
}

impl AppliedObject {
    pub(super) fn jobs(&self) -> &[Job] {
        match &self.translated.translation.outcome {
            Ok(Output::Jobs(jobs)) => jobs,
            _ => &[],
        }
    }

    /// Returns why the object or parts of it do not work on this node.
    pub(super) fn problems(&self) -> Vec<String> {
        if let Err(rejection) = &self.translated.translation.outcome {
            return vec![format!("the accepted generation is invalid with this node's settings: {rejection}")];
        }
        let mut all = self.translated.failures.lock().clone();
        all.extend(self.unavailable.clone());
        all.iter().map(|(name, reason)| format!("{name}: {reason}")).collect()
    }
}
