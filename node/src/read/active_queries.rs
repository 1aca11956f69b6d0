//! Lists the active queries, the recent slow queries and the clients of a metric across all nodes, and cancels a query
//! on any node.

use std::sync::Arc;

use pharos_memory::MemoryKind;
use pharos_model::{NodeId, TenantId};
use pharos_query::engine::{ActiveQuery, Engine, MetricUse, SlowQuery};
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::broadcast::ClusterResponse;
use serde::{Deserialize, Serialize};

use crate::App;

/// A request about a node's queries.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ActiveQueriesRequest {
    List,
    Cancel(u64),
    Slow,
    Usage { tenant: String, metric: String },
}
peer_request!(ActiveQueriesRequest: Download(ActiveQueries) -> ActiveQueriesResponse);

/// The response with a node's queries, or with whether the query to cancel was found.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ActiveQueriesResponse {
    Queries(Vec<ActiveQuery>),
    Canceled(bool),
    Slow(Vec<SlowQuery>),
    Usage(Vec<MetricUse>),
}

fn respond(engine: &Engine, request: ActiveQueriesRequest) -> ActiveQueriesResponse {
    match request {
        ActiveQueriesRequest::List => ActiveQueriesResponse::Queries(engine.active_queries()),
        ActiveQueriesRequest::Slow => ActiveQueriesResponse::Slow(engine.slow_queries()),
        ActiveQueriesRequest::Usage { tenant, metric } => {
            let uses = TenantId::new(&tenant).map(|tenant| engine.metric_usage(&tenant, &metric));
            ActiveQueriesResponse::Usage(uses.unwrap_or_default())
        }
        ActiveQueriesRequest::Cancel(number) => ActiveQueriesResponse::Canceled(engine.cancel(number)),
    }
}

/// Starts serving the list of this node's queries to its peers.
pub(crate) fn serve_peers(handlers: &Handlers, engine: &Arc<Engine>) {
    handlers.serve_download(engine, |engine, request| async move { Ok(respond(&engine, request)) });
}

impl App {
    /// Returns the active queries of all nodes, each with its node. A node that does not respond is named in a warning.
    pub async fn active_queries(&self) -> ClusterResponse<Vec<(NodeId, ActiveQuery)>> {
        let pick = |response| if let ActiveQueriesResponse::Queries(queries) = response { queries } else { Vec::new() };
        self.queries_of_all(ActiveQueriesRequest::List, pick).await
    }

    /// Returns the recent slow queries of all nodes, each with its node.
    pub async fn slow_queries(&self) -> ClusterResponse<Vec<(NodeId, SlowQuery)>> {
        let pick = |response| if let ActiveQueriesResponse::Slow(queries) = response { queries } else { Vec::new() };
        self.queries_of_all(ActiveQueriesRequest::Slow, pick).await
    }

    /// Returns the clients that have queried a metric on any node, most recent first.
    pub async fn metric_usage(&self, tenant: &TenantId, metric: &str) -> ClusterResponse<Vec<MetricUse>> {
        let pick = |response| if let ActiveQueriesResponse::Usage(uses) = response { uses } else { Vec::new() };
        let request = ActiveQueriesRequest::Usage { tenant: tenant.as_str().to_owned(), metric: metric.to_owned() };
        let ClusterResponse { merged, warnings } = self.queries_of_all(request, pick).await;
        ClusterResponse { merged: MetricUse::merge(merged.into_iter().map(|(_, seen)| seen)), warnings }
    }

    async fn queries_of_all<T>(
        &self,
        request: ActiveQueriesRequest,
        pick: fn(ActiveQueriesResponse) -> Vec<T>,
    ) -> ClusterResponse<Vec<(NodeId, T)>> {
        let memory = self.memory.account(MemoryKind::Metadata);
        let own = Ok(respond(&self.engine, request.clone()));
        let others = self.node.local.locator.request_from_others(&request, &memory).await;
        let mut gathered = ClusterResponse { merged: Vec::new(), warnings: Vec::new() };
        for (node, response) in std::iter::once((self.node.id(), own)).chain(others) {
            match response {
                Ok(response) => gathered.merged.extend(pick(response).into_iter().map(|query| (node, query))),
                Err(reason) => gathered.warnings.push(format!("no list of queries from node {node}: {reason}")),
            }
        }
        gathered
    }

    /// Returns whether a query on a node is active and belongs to `tenant`.
    pub async fn is_query_of(&self, tenant: &TenantId, node: NodeId, number: u64) -> Result<bool, String> {
        let ActiveQueriesResponse::Queries(queries) =
            self.call_active_queries(node, ActiveQueriesRequest::List).await?
        else {
            return Ok(false);
        };
        Ok(queries.iter().any(|query| query.number == number && query.tenant == tenant.as_str()))
    }

    /// Cancels a query on a node, and returns whether it was still active.
    pub async fn cancel_query(&self, node: NodeId, number: u64) -> Result<bool, String> {
        let response = self.call_active_queries(node, ActiveQueriesRequest::Cancel(number)).await?;
        Ok(matches!(response, ActiveQueriesResponse::Canceled(true)))
    }

    async fn call_active_queries(
        &self,
        node: NodeId,
        request: ActiveQueriesRequest,
    ) -> Result<ActiveQueriesResponse, String> {
        if node == self.node.id() {
            return Ok(respond(&self.engine, request));
        }
        self.node.local.locator.request_from_node(node, &request, &self.memory.account(MemoryKind::Metadata)).await
    }
}
