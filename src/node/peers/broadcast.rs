//! Questions to the other nodes about what each of them does at the moment.

use std::sync::Arc;

use futures::future::join_all;
use pharos_model::NodeId;
use pharos_query::memory::Account;
use pharos_rpc::peers::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::Node;
use crate::node::peers::client;

/// An answer of the nodes together, and who did not give one.
#[derive(Debug)]
pub struct ClusterAnswer<T> {
    pub merged: T,
    pub warnings: Vec<String>,
}

impl Node {
    /// Asks every other member, all at once. Errors say why there is no answer.
    pub(crate) async fn ask_others<T: DeserializeOwned>(
        &self,
        method: Method,
        question: &(impl Serialize + Sync),
        memory: &Account,
    ) -> Vec<(NodeId, Result<T, String>)> {
        let topology = Arc::clone(&self.locator.topology.borrow());
        let others = topology.current_members().map(|member| member.spec.id).filter(|node| *node != self.id());
        join_all(others.map(|node| async move { (node, self.ask_node(node, method, question, memory).await) })).await
    }

    /// Asks one for an answer that may be large, unless nothing is heard of it.
    pub(crate) async fn ask_node<T: DeserializeOwned>(
        &self,
        node: NodeId,
        method: Method,
        question: &(impl Serialize + Sync),
        memory: &Account,
    ) -> Result<T, String> {
        if !self.locator.liveness.is_alive(node) {
            return Err("nothing is heard of it".to_owned());
        }
        let answer = client::download(&**self.locator.peers(), node, method, question, memory).await;
        answer.map_err(|error| error.to_string())
    }
}
