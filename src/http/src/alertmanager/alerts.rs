//! The `alerts` and `alerts/groups` endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use pharos_alertmanager::alerts::UtcOffsets;
use pharos_alertmanager::alerts::merge::PostedAlert;
use pharos_alertmanager::alerts::store::LimitReached;
use pharos_alertmanager::api::{AlertFilter, Snapshot};
use pharos_alertmanager::matcher::Grammar;
use pharos_memory::Account;
use pharos_model::TenantId;
use pharos_model::labels::quote;
use pharos_node::{AlertmanagerInstance, App};
use pharos_query::QueryError;
use pharos_replica::off_thread;
use serde::Serialize;
use serde::de::MapAccess;
use tracing::warn;

use super::super::api::json_response;
use super::super::guarded_body::until_sent;
use super::super::params::{Params, UrlParams};
use super::super::patterns::parse_params;
use super::go_json::{self, Object, Texts, deserialize_object};
use super::response::{Rejection, WRONG_TYPE};
use super::time::Time;
use super::{body, choice};
use crate::HttpState;
use crate::alerting_tenant::AlertingTenant;
use crate::error::ApiError;

/// Maximum size of a request that posts alerts. Prometheus sends 256 alerts at a time.
const ALERTS_BYTES_MAX: usize = 32 << 20;
/// Maximum number of invalid alerts that an error lists.
const REASONS_MAX: usize = 100;

pub(super) async fn alerts(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    tenant: AlertingTenant,
    UrlParams(params): UrlParams,
) -> Result<Response, Rejection> {
    list(&app, tenant, &instance, &params, Snapshot::alerts).await
}

pub(super) async fn groups(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    tenant: AlertingTenant,
    UrlParams(params): UrlParams,
) -> Result<Response, Rejection> {
    list(&app, tenant, &instance, &params, Snapshot::groups).await
}

/// Responds with the result of `see` on a snapshot of the current alerts. It runs on a blocking thread, because it is
/// slow with many alerts and silences.
async fn list<T: Serialize + 'static>(
    app: &Arc<App>,
    AlertingTenant(tenant): AlertingTenant,
    instance: &AlertmanagerInstance,
    params: &Params,
    see: fn(&Snapshot, &AlertFilter) -> T,
) -> Result<Response, Rejection> {
    let (choice, _patterns) =
        parse_params(app, params, |app, params| choice::of_alerts(params, app.flags.alertmanager.grammar)).await?;

    let work = |memory: Arc<Account>| {
        let choice = choice.clone();
        let instance = instance.clone();
        async move {
            let json = off_thread(move || serde_json::to_vec(&see(&instance.snapshot(&choice), &choice))).await;
            let json = json.map_err(|error| QueryError::Internal(error.to_string()))?;
            memory.try_grow(json.len())?;
            Ok(json)
        }
    };

    let (json, memory) =
        app.lookups.run_for_status(&tenant.unwrap_or_else(TenantId::anonymous), work).await.map_err(ApiError::from)?;
    Ok(until_sent(json_response(json), memory))
}

/// An alert as clients post it. A `null` field counts as missing.
#[derive(Debug, Default)]
pub(super) struct PostableAlert {
    labels: Option<Texts>,
    annotations: Option<Texts>,
    starts_at: Option<Time>,
    ends_at: Option<Time>,
    generator_url: Option<String>,
}

deserialize_object!(PostableAlert);

impl Object for PostableAlert {
    fn set<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        match key {
            "labels" => go_json::merge(&mut self.labels, map)?,
            "annotations" => go_json::merge(&mut self.annotations, map)?,
            "startsat" => self.starts_at = map.next_value()?,
            "endsat" => self.ends_at = map.next_value()?,
            "generatorurl" => self.generator_url = map.next_value()?,
            _ => go_json::skip(map)?,
        }
        Ok(())
    }
}

pub(super) async fn post(
    State(HttpState { app, bodies, metrics, .. }): State<HttpState>,
    Extension(instance): Extension<AlertmanagerInstance>,
    tenant: AlertingTenant,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Rejection> {
    let alertmanager = &instance.alertmanager;
    let convert = |alerts: Option<Vec<Option<PostableAlert>>>| {
        let alerts = alerts.unwrap_or_default().into_iter().enumerate();
        alerts.map(|(at, alert)| alert.unwrap_or_default().posted(at)).collect::<Result<Vec<_>, _>>()
    };
    let (alerts, _body) = body::read(&bodies, headers, (body, ALERTS_BYTES_MAX), "alerts", convert).await?;

    let metrics = &metrics.alertmanager;
    metrics.received(&alerts, app.clock.now_ms());
    let posted = alertmanager.post(alerts, app.flags.alertmanager.grammar == Grammar::Classic).await;
    metrics.rejected(posted.invalid.len(), posted.limited.len());
    if let Some(first) = posted.limited.first() {
        warn!(error = %first, alerts = posted.limited.len(), "dropped an alert");
    }

    // The Alertmanager acknowledges alerts that it drops for their name. Any other dropped alert must be sent again.
    for reached in &posted.limited {
        let text = match reached {
            LimitReached::PerName { .. } => continue,
            LimitReached::Total { .. } if tenant.0.is_none() => reached.to_string(),
            LimitReached::Total { limit } => {
                format!("the posted alerts have reached {limit} bytes (alertmanager_max_alerts_size_bytes)")
            }
            LimitReached::Memory => reached.to_string(),
            LimitReached::Count { .. } => format!("{reached} (alertmanager_max_alerts_count)"),
        };
        return Err(ApiError::temporary(text).into());
    }

    if let Some(error) = posted.unsaved {
        let text = format!("the alerts will be notified, but no node could write them to its disk: {error}");
        return Err(ApiError::temporary(text).into());
    }

    if posted.invalid.is_empty() {
        return Ok(StatusCode::OK);
    }
    let reasons: Vec<String> = posted.invalid.iter().take(REASONS_MAX).map(ToString::to_string).collect();
    Err(Rejection::bad_request(reasons.join("\n")))
}

impl PostableAlert {
    /// Validates and converts the alert. `at` is its index in the request, for error messages.
    pub(super) fn posted(self, at: usize) -> Result<PostedAlert, Rejection> {
        let labels = self.labels.ok_or_else(|| Rejection::missing(&format!("{at}.labels")))?;
        let generator_url = self.generator_url.unwrap_or_default();
        if !generator_url.is_empty() && !is_uri(&generator_url) {
            let message = format!("{at}.generatorURL in body must be of type uri: {}", quote(&generator_url));
            return Err(Rejection::Schema { code: WRONG_TYPE, message });
        }

        // As in the Alertmanager, a missing start is shown in the zone of the end, and a missing end in the local zone.
        let end_minutes = self.ends_at.and_then(Time::offset);
        Ok(PostedAlert {
            labels: texts(labels),
            annotations: texts(self.annotations.unwrap_or_default()),
            starts_at: self.starts_at.map(|time| time.at),
            ends_at: self.ends_at.map(|time| time.at),
            generator_url,
            offsets: UtcOffsets {
                start_minutes: self.starts_at.and_then(Time::offset).or(end_minutes).unwrap_or(UtcOffsets::LOCAL),
                end_minutes: end_minutes.unwrap_or(UtcOffsets::LOCAL),
            },
        })
    }
}

pub(super) fn texts(texts: Texts) -> BTreeMap<String, String> {
    texts.into_iter().map(|(name, text)| (name, text.unwrap_or_default())).collect()
}

/// Returns whether `text` has a scheme or is an absolute path.
fn is_uri(text: &str) -> bool {
    let is_scheme = |scheme: &str| {
        let rest = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(rest)
    };
    text.starts_with('/') || text.split_once(':').is_some_and(|(scheme, _)| is_scheme(scheme))
}
