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
    },
    RuleGroup {
        file: String,
        name: String,
    },
}

/// A finished query.
#[derive(Debug)]
pub struct EndedQuery<'a> {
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
