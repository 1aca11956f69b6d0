//! The queries under way on all nodes, and ending one of them wherever it runs.

use std::sync::Arc;

use pharos_model::NodeId;
use pharos_query::engine::{ActiveQuery, Engine};
use pharos_query::memory::MemoryKind;
use serde::{Deserialize, Serialize};

use super::Node;
use super::peer_api::method;
use super::targets::ClusterAnswer;

/// What is asked of a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ActiveQueriesRequest {
    List,
    Cancel(u64),
}

/// What a node has under way, or whether what was to be ended was there.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ActiveQueriesResponse {
    Queries(Vec<ActiveQuery>),
    Canceled(bool),
}

pub(crate) fn respond(engine: &Engine, request: ActiveQueriesRequest) -> ActiveQueriesResponse {
    match request {
        ActiveQueriesRequest::List => ActiveQueriesResponse::Queries(engine.active_queries()),
        ActiveQueriesRequest::Cancel(number) => ActiveQueriesResponse::Canceled(engine.cancel(number)),
    }
}

impl Node {
    /// Lets this node tell others of its queries, from now on.
    ///
    /// # Panics
    /// When it does already.
    pub fn serve_active_queries(&self, engine: Arc<Engine>) {
        self.peer_api.set_engine(engine);
    }

    /// Queries that clients have sent to any node, with that node. One that does not answer is named in a warning.
    pub async fn active_queries(&self) -> ClusterAnswer<Vec<(NodeId, ActiveQuery)>> {
        let (memory, list) = (self.memory.account(MemoryKind::Metadata), ActiveQueriesRequest::List);
        let own = self.peer_api.active_queries(list).map_err(|error| error.to_string());
        let others = self.ask_others(method::ACTIVE_QUERIES, &list, &memory).await;
        let mut told = ClusterAnswer { merged: Vec::new(), warnings: Vec::new() };
        for (node, answer) in std::iter::once((self.id(), own)).chain(others) {
            match answer {
                Ok(ActiveQueriesResponse::Queries(queries)) => {
                    told.merged.extend(queries.into_iter().map(|query| (node, query)));
                }
                Ok(ActiveQueriesResponse::Canceled(_)) => {}
                Err(reason) => told.warnings.push(format!("no list of queries from node {node}: {reason}")),
            }
        }
        told
    }

    /// Ends a query on a node. Whether it was still there.
    pub async fn cancel_query(&self, node: NodeId, number: u64) -> Result<bool, String> {
        let (memory, cancel) = (self.memory.account(MemoryKind::Metadata), ActiveQueriesRequest::Cancel(number));
        let answer = if node == self.id() {
            self.peer_api.active_queries(cancel).map_err(|error| error.to_string())
        } else {
            self.ask_node(node, method::ACTIVE_QUERIES, &cancel, &memory).await
        };
        Ok(matches!(answer?, ActiveQueriesResponse::Canceled(true)))
    }
}
