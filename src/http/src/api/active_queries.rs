//! `status/active_queries` lists the running queries of all nodes, in the format of VictoriaMetrics, and cancels them.
//! `status/slow_queries` lists slow queries. Only an operator reaches the queries of other tenants.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::NodeId;
use pharos_node::App;
use pharos_query::engine::{ActiveQuery, QueryOrigin, SlowQuery};
use serde::Serialize;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::{success, warned};
use crate::authorization::Reach;

/// A query in the response. Times are in milliseconds.
#[derive(Serialize)]
struct Listed {
    id: String,
    node: String,
    tenant: String,
    query: String,
    start: i64,
    end: i64,
    /// 0 for an instant query.
    step: i64,
    duration: String,
    state: &'static str,
    /// Unknown for a failed query.
    #[serde(skip_serializing_if = "Option::is_none")]
    samples: Option<u64>,
    /// The same fields as in the query log.
    #[serde(flatten)]
    origin: Option<QueryOrigin>,
}

impl Listed {
    fn of((node, query): (NodeId, ActiveQuery)) -> Self {
        Self {
            id: id(node, query.number),
            node: node.to_string(),
            tenant: query.tenant,
            query: query.query,
            start: query.start_ms,
            end: query.end_ms,
            step: query.step_ms.unwrap_or(0),
            duration: format!("{:.3}s", query.took.as_secs_f64()),
            state: if query.runs { "running" } else { "queued" },
            samples: Some(query.samples),
            origin: query.origin,
        }
    }
}

fn id(node: NodeId, number: u64) -> String {
    format!("{node}-{number}")
}

fn parse_id(id: &str) -> Option<(NodeId, u64)> {
    let (node, number) = id.split_once('-')?;
    Some((node.parse().ok()?, number.parse().ok()?))
}

pub(super) async fn list(State(app): State<Arc<App>>, reach: Reach) -> Response {
    let mut gathered = app.active_queries().await;
    gathered.merged.retain(|(_, query)| reach.includes(&query.tenant));
    let listed: Vec<_> = gathered.merged.into_iter().map(Listed::of).collect();
    warned(&listed, &gathered.warnings)
}

/// Lists the slow queries, newest first.
pub(super) async fn slow(State(app): State<Arc<App>>, reach: Reach) -> Response {
    #[derive(Serialize)]
    struct Slow {
        #[serde(flatten)]
        query: Listed,
        ended: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    }
    let mut gathered = app.slow_queries().await;
    gathered.merged.retain(|(_, slow)| reach.includes(&slow.query.tenant));
    let listed = |(node, SlowQuery { query, ended_ms, error })| {
        let (state, samples) = if error.is_some() { ("failed", None) } else { ("done", Some(query.samples)) };
        Slow { query: Listed { state, samples, ..Listed::of((node, query)) }, ended: ended_ms, error }
    };
    let mut listed: Vec<_> = gathered.merged.into_iter().map(listed).collect();
    listed.sort_by_key(|slow| std::cmp::Reverse(slow.ended));
    warned(&listed, &gathered.warnings)
}

/// Cancels a query. Its client receives a cancellation error.
pub(super) async fn cancel(State(app): State<Arc<App>>, reach: Reach, params: Params) -> Result<Response, ApiError> {
    let text = params.get("id").unwrap_or_default();
    let (node, number) = parse_id(text)
        .ok_or_else(|| ApiError::invalid_parameter("id", format!("cannot parse {text:?} to a query id")))?;
    let cancel = async {
        let is_reached = match &reach {
            Reach::AllTenants => true,
            Reach::Only(tenant) => app.is_query_of(tenant, node, number).await?,
        };
        if is_reached { app.cancel_query(node, number).await } else { Ok(false) }
    };
    match cancel.await {
        Ok(true) => Ok(success(&())),
        Ok(false) => Err(ApiError::new(ErrorType::NotFound, format!("query {text} is no longer running"))),
        Err(reason) => Err(ApiError::temporary(format!("node {node} is unreachable: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_names_a_node_and_its_query() {
        assert_eq!(id(NodeId(10), 3), "000000000000000a-3");
        assert_eq!(parse_id("000000000000000a-3"), Some((NodeId(10), 3)));
        assert!(["", "a", "-", "x-1", "a-"].into_iter().all(|text| parse_id(text).is_none()));
    }
}
