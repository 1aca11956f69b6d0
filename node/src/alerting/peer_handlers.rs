//! Serves the requests of other nodes for this node's Alertmanagers, for the rules of tenants, and for the health of
//! alerting.

use std::sync::Arc;

use bytes::Bytes;
use pharos_replica::off_thread;
use pharos_replica::peers::{Empty, Handlers, Message, Raw, rejected};
use tracing::warn;

use super::alertmanager::OwnAlertmanager;
use super::rule_status::TenantRulesRequest;
use super::tenants::Tenants;
use super::transport::{AlertingRequest, AlertsRequest, RejectionCounts, TenantAlertsRequest};

/// Maximum total size of one batch of messages.
const MESSAGES_BYTES_MAX: usize = 256 << 20;
/// Larger batches are decoded off the threads that serve other requests.
const INLINE_BYTES_MAX: usize = 256 << 10;
const NOT_CONFIGURED: &str = "it has no alertmanager.yml";

/// Starts serving the cluster's own Alertmanager. The node must have tried to load its configuration, or it would warn
/// that it has none.
pub(crate) fn serve_own(handlers: &Handlers, own: &Arc<OwnAlertmanager>) {
    let state = (own.clone(), Arc::new(RejectionCounts::default()));
    handlers.serve_call_or_upload(
        MESSAGES_BYTES_MAX,
        &state,
        |(own, rejections), from, AlertsRequest(messages)| async move {
            let Some(alertmanager) = own.get() else {
                if rejections.should_warn(from) {
                    warn_of_missing_configuration();
                }
                return Err(rejected(NOT_CONFIGURED));
            };

            let is_small = messages.len() <= INLINE_BYTES_MAX;
            let receive = move || alertmanager.receive(from.0, &messages);
            let received = if is_small { receive() } else { off_thread(receive).await };
            received.map(|()| Empty).map_err(|error| rejected(error.to_string()))
        },
    );

    serve_alerting(handlers, own, None);
}

pub(crate) fn serve_tenants(handlers: &Handlers, tenants: &Tenants) {
    handlers.serve_call_or_upload(MESSAGES_BYTES_MAX, tenants, |tenants, from, TenantAlertsRequest(body)| async move {
        tenants.receive(from, body).await.map(|()| Empty)
    });
    handlers.serve_download(tenants, |tenants, TenantRulesRequest(tenant, selection)| async move {
        Ok(tenants.evaluated_here(&tenant, &selection))
    });
}

/// Serves [`AlertingRequest`]s. `started` has the tenants and the newest report on the health of alerting. A starting
/// node has neither, but must already save the alerts that it has received.
pub(super) fn serve_alerting(handlers: &Handlers, own: &Arc<OwnAlertmanager>, started: Option<(Tenants, Raw)>) {
    handlers.serve_call(&(own.clone(), started), |(own, started), request: AlertingRequest| async move {
        let started = started.ok_or_else(|| rejected("it is starting"));
        match request {
            AlertingRequest::Health => return Ok(started?.1),
            AlertingRequest::Memory => return Ok(Raw(own.host.context.node.alert_budget.report().to_bytes())),
            AlertingRequest::Starved(targets) => own.host.context.node.record_starved(&targets),
            AlertingRequest::SaveTenant(tenant) => started?.0.save(&tenant).await?,
            AlertingRequest::Save => {
                own.get().ok_or_else(|| rejected(NOT_CONFIGURED))?.save().await.map_err(rejected)?
            }
        }
        Ok(Raw(Bytes::new()))
    });
}

fn warn_of_missing_configuration() {
    warn!(
        "this node has no alertmanager.yml, but other nodes do: no notifications are sent for rules that are evaluated here. Set --alertmanager.config.file on this node, or configure all nodes with `pharos cluster config push alertmanager.yml FILE`"
    );
}
