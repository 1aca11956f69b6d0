//! Sends requests about their current activity to all other nodes.

use std::sync::Arc;

use futures::future::join_all;
use pharos_memory::Account;
use pharos_model::NodeId;
use pharos_rpc::peers::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::peers::client;
use crate::peers::partition_locator::PartitionLocator;

/// The merged responses of the nodes, with a warning for each node that did not respond.
#[derive(Debug)]
pub struct ClusterResponse<T> {
    pub merged: T,
    pub warnings: Vec<String>,
}

impl PartitionLocator {
    /// Sends a request to all other members concurrently. Returns each node's response, or the reason why there is
    /// none.
    pub async fn request_from_others<T: DeserializeOwned>(
        &self,
        method: Method,
        request: &(impl Serialize + Sync),
        memory: &Account,
    ) -> Vec<(NodeId, Result<T, String>)> {
        let topology = Arc::clone(&self.topology.borrow());
        // Query nodes come and go, so one that is silent is not worth a warning.
        let query_nodes = self.liveness.filter_alive(topology.query_nodes().map(|member| member.spec.id));
        let others = topology.storage_members().map(|member| member.spec.id).chain(query_nodes);
        let others = others.filter(|node| *node != self.own);
        join_all(others.map(|node| async move { (node, self.request_from_node(node, method, request, memory).await) }))
            .await
    }

    /// Requests a possibly large response from one node. Fails immediately if the node is not alive.
    pub async fn request_from_node<T: DeserializeOwned>(
        &self,
        node: NodeId,
        method: Method,
        request: &(impl Serialize + Sync),
        memory: &Account,
    ) -> Result<T, String> {
        if !self.liveness.is_alive(node) {
            return Err("it has not been heard from recently".to_owned());
        }
        let response = client::download(&**self.peers(), node, method, request, memory).await;
        response.map_err(|error| error.to_string())
    }
}
