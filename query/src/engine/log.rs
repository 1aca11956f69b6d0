//! The query log interface, and the origin of a query.

use std::fmt;

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::error::QueryError;
use crate::value::QueryStats;

/// The origin of a query, with the field names that Prometheus uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum QueryOrigin {
    HttpRequest {
        #[serde(rename = "clientIP")]
        client_ip: String,
        method: String,
        path: String,
        #[serde(flatten)]
        caller: Caller,
    },
    RuleGroup {
        file: String,
        name: String,
    },
}

/// Who has sent a request, as far as that is known. Only the identity is verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// The user, the dashboard and the panel that Grafana reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dashboard: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub panel: Option<String>,
    /// Whether the client says that it evaluates an alert rule.
    #[serde(rename = "fromAlert", default, skip_serializing_if = "std::ops::Not::not")]
    pub from_alert: bool,
}

/// A finished query.
#[derive(Debug)]
pub struct EndedQuery<'a> {
    /// The tenants of a cross-tenant query are separated by `|`.
    pub tenant: &'a str,
    pub query: &'a str,
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The interval between evaluation times, or `None` for an instant query.
    pub step_ms: Option<i64>,
    pub origin: Option<&'a QueryOrigin>,
    pub outcome: Result<&'a QueryStats, &'a QueryError>,
}

/// A sink that is notified of every finished query. It must not block.
pub trait QueryLog: fmt::Debug + Send + Sync {
    fn log(&self, ended: &EndedQuery<'_>);
}
