//! Sends requests about their current activity to all other nodes.

use futures::future::join_all;
use pharos_memory::Account;
use pharos_model::NodeId;
use pharos_watch::Latest;

use crate::peers::client;
use crate::peers::partition_locator::PartitionLocator;
use crate::peers::request::PeerRequest;
use crate::peers::request::kind::Download;

/// The merged responses of the nodes, with a warning for each node that did not respond.
#[derive(Debug)]
pub struct ClusterResponse<T> {
    pub merged: T,
    pub warnings: Vec<String>,
}

impl PartitionLocator {
    /// Sends a request to all other members concurrently. Returns each node's response, or the reason why there is
    /// none.
    pub async fn request_from_others<R: PeerRequest<Kind = Download>>(
        &self,
        request: &R,
        memory: &Account,
    ) -> Vec<(NodeId, Result<R::Response, String>)> {
        let topology = self.topology.latest();
        // Query nodes come and go, so one that is silent is not worth a warning.
        let query_nodes = self.liveness.filter_alive(topology.query_nodes().map(|member| member.spec.id));
        let others = topology.storage_members().map(|member| member.spec.id).chain(query_nodes);
        let others = others.filter(|node| *node != self.own);
        join_all(others.map(|node| async move { (node, self.request_from_node(node, request, memory).await) })).await
    }

    /// Requests a possibly large response from one node. Fails immediately if the node is not alive.
    pub async fn request_from_node<R: PeerRequest<Kind = Download>>(
        &self,
        node: NodeId,
        request: &R,
        memory: &Account,
    ) -> Result<R::Response, String> {
        if !self.liveness.is_alive(node) {
            return Err("it has not been heard from recently".to_owned());
        }
        let response = client::download(&**self.peers(), node, request, memory).await;
        response.map_err(|error| error.to_string())
    }
}
