//! Expansion of an alerting rule's label and annotation templates for each element of its result.

use std::collections::BTreeMap;

use pharos_alerting::annotations::Annotations;
use pharos_model::vector::Element;
use pharos_model::{LabelSet, TimestampMs};
use pharos_template::{Environment, QueryResults, Stop, Template, TemplateData};
use tokio::task::coop::consume_budget;

use super::super::RuleError;
use super::super::alert::{self, ActiveAlert};
use super::super::group::AlertingRule;
use super::super::input_warning::InputWarning;
use super::super::state::RuleState;
use super::EvaluationContext;
use super::admission::Admission;

/// Maximum number of queries that templates may run in one evaluation of a rule.
const QUERIES_MAX: usize = 1000;
/// Maximum size of one alert's labels and annotations, which are written to the Raft log together.
const ALERT_BYTES_MAX: usize = 256 << 10;

/// Expands the templates of one evaluation of a rule, and caches the results of their queries.
pub(crate) struct TemplateExpander<'a> {
    context: &'a EvaluationContext<'a>,
    at: TimestampMs,
    query_results: QueryResults,
    /// The size of the texts that have been expanded so far, without those that the memory budget covers.
    expanded_bytes: usize,
    /// The first template error.
    pub(crate) template_error: Option<String>,
    /// The warnings of the templates' queries.
    pub(super) input_warnings: Vec<InputWarning>,
}

impl<'a> TemplateExpander<'a> {
    pub(crate) fn new(context: &'a EvaluationContext<'a>, at: TimestampMs) -> Self {
        Self {
            context,
            at,
            query_results: QueryResults::default(),
            expanded_bytes: 0,
            template_error: None,
            input_warnings: Vec::new(),
        }
    }

    /// Builds the alerts for a rule's query result.
    pub(crate) async fn active_alerts(
        &mut self,
        rule: &AlertingRule,
        result: Vec<Element>,
    ) -> Result<BTreeMap<LabelSet, ActiveAlert>, RuleError> {
        let before = RuleState::default();
        self.admitted_alerts(rule, result, &mut Admission::new(self.context.store, &rule.query, &before)).await
    }

    /// Builds those alerts for a rule's query result that fit into the memory budget.
    pub(super) async fn admitted_alerts(
        &mut self,
        rule: &AlertingRule,
        result: Vec<Element>,
        admission: &mut Admission<'_>,
    ) -> Result<BTreeMap<LabelSet, ActiveAlert>, RuleError> {
        let EvaluationContext { external_labels, external_url, .. } = self.context;
        let mut active_alerts = BTreeMap::new();
        for element in result {
            consume_budget().await;
            let expanded_before = self.expanded_bytes;
            let template_data = TemplateData::new(&element, external_labels, external_url);
            let labels = self.expand_all(&rule.labels, &template_data).await?;
            let pairs = labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let identity = alert::identity(rule, &element.labels, pairs, |labels| admission.is_active(labels));

            let mut annotations = admission.known(&identity);
            if annotations.is_some() || admission.refusal.is_none() {
                let expanded = self.annotations(rule, &identity, &template_data).await?;
                if admission.admit(&identity, &expanded).await {
                    annotations = Some(expanded);
                }
            }
            let Some(annotations) = annotations else {
                admission.omitted.add(labels, &identity);
                continue;
            };

            if admission.has_budget() {
                self.expanded_bytes = expanded_before;
            }
            if active_alerts.insert(identity, ActiveAlert { annotations, value: element.point.float() }).is_some() {
                return Err(RuleError::SameAlert);
            }
        }

        Ok(active_alerts)
    }

    async fn annotations(
        &mut self,
        rule: &AlertingRule,
        identity: &LabelSet,
        template_data: &TemplateData,
    ) -> Result<Annotations, RuleError> {
        let annotations = self.expand_all(&rule.annotations, template_data).await?;
        let texts = annotations.iter().map(|(name, text)| name.len() + text.len());
        let bytes = identity.as_bytes().len() + texts.sum::<usize>();
        if bytes > ALERT_BYTES_MAX {
            return Err(RuleError::AlertTooLarge { bytes, limit: ALERT_BYTES_MAX });
        }
        Ok(Annotations::from(&annotations))
    }

    async fn expand_all(
        &mut self,
        templates: &BTreeMap<String, Template>,
        template_data: &TemplateData,
    ) -> Result<BTreeMap<String, String>, RuleError> {
        let limit = self.context.store.expanded_bytes_max();
        let mut texts = BTreeMap::new();
        for (name, template) in templates {
            let text = self.expand(template, template_data).await;
            self.expanded_bytes += name.len() + text.len();
            if self.expanded_bytes > limit {
                return Err(RuleError::AlertsTooLarge { limit });
            }
            texts.insert(name.clone(), text);
        }
        Ok(texts)
    }

    async fn expand(&mut self, template: &Template, template_data: &TemplateData) -> String {
        let EvaluationContext { store, external_url, .. } = self.context;
        loop {
            let environment = Environment { now_ms: self.at, external_url, query_results: &self.query_results };
            match template.expand(template_data, &environment) {
                Ok(text) => return text,
                Err(Stop::Failed(message)) => {
                    let template_error = format!("error expanding template: {message}");
                    let text = format!("<{template_error}>");
                    self.template_error.get_or_insert(template_error);
                    return text;
                }
                Err(Stop::NeedsQuery(query)) => {
                    let result = match self.query_results.count() {
                        QUERIES_MAX.. => {
                            Err(format!("templates may run at most {QUERIES_MAX} queries in one evaluation"))
                        }
                        _ => store.query(&query, self.at).await,
                    };
                    let elements = result.map(|input| {
                        self.input_warnings.extend(input.warnings);
                        input.elements
                    });
                    self.query_results.put(query, elements);
                }
            }
        }
    }
}
