//! The webhook payload, which is the template data as JSON. It is serialized directly from the message, because most
//! webhooks use no templates.

use pharos_model::LabelSet;
use pharos_template::value::collection::Set;
use serde::{Serialize, Serializer};

use super::data::{
    TemplateAlert, common_annotations, common_labels, ends_at, escape_regex, fingerprint, reason, starts_at, status,
};
use crate::alerts::{Annotations, wire};
use crate::message::Message;

const VERSION: &str = "4";

/// The payload of a webhook. The fields are in the order in which Go writes them.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WebhookData<'a> {
    receiver: String,
    status: &'static str,
    alerts: Vec<Alert<'a>>,
    #[serde(rename = "notification_reason")]
    notification_reason: &'static str,
    #[serde(serialize_with = "wire::labels::serialize")]
    group_labels: &'a LabelSet,
    #[serde(serialize_with = "pairs")]
    common_labels: Vec<(&'a str, &'a str)>,
    #[serde(serialize_with = "pairs")]
    common_annotations: Vec<(&'a str, &'a str)>,
    route_labels: &'a Set,
    #[serde(rename = "externalURL")]
    external_url: &'a str,
    version: &'static str,
    group_key: &'a str,
    truncated_alerts: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Alert<'a> {
    status: &'static str,
    #[serde(serialize_with = "wire::labels::serialize")]
    labels: &'a LabelSet,
    annotations: &'a Annotations,
    starts_at: String,
    ends_at: String,
    #[serde(rename = "generatorURL")]
    generator_url: &'a str,
    fingerprint: String,
}

impl<'a> WebhookData<'a> {
    /// Builds the payload for `message`, including only `alerts`. `route_labels` must already be rendered.
    pub(super) fn new(message: &'a Message, alerts: &[TemplateAlert<'a>], route_labels: &'a Set) -> Self {
        Self {
            receiver: escape_regex(&message.receiver),
            status: status(alerts.iter().any(|(_, ended)| ended.is_none())),
            alerts: alerts.iter().map(Alert::new).collect(),
            notification_reason: reason(message.reason),
            group_labels: &message.group_labels,
            common_labels: common_labels(alerts),
            common_annotations: common_annotations(alerts),
            route_labels,
            external_url: &message.external_url,
            version: VERSION,
            group_key: &message.group_key,
            truncated_alerts: message.firing.len() + message.resolved.len() - alerts.len(),
        }
    }

    pub(crate) fn of_version(self, version: &'static str) -> Self {
        Self { version, ..self }
    }
}

impl<'a> Alert<'a> {
    fn new((alert, ended): &TemplateAlert<'a>) -> Self {
        Self {
            status: status(ended.is_none()),
            labels: &alert.labels,
            annotations: &alert.annotations,
            starts_at: starts_at(alert).rfc3339(),
            ends_at: ends_at(alert, *ended).rfc3339(),
            generator_url: &alert.generator_url,
            fingerprint: fingerprint(&alert.labels),
        }
    }
}

fn pairs<S: Serializer>(pairs: &[(&str, &str)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().copied())
}
