//! An in-process `Peers` implementation for tests. It can cut links in one or both directions, delay and count
//! messages, and drop responses.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_model::NodeId;
use tokio::time::Instant;

use pharos_rpc::peers::{ByteStream, CallError, Method, Peers, Service};

/// A hook that is called with the sender, receiver and method of every message. The message is delivered when the
/// hook's future completes.
pub(crate) type Hook = Arc<dyn Fn(NodeId, NodeId, Method) -> BoxFuture<'static, ()> + Send + Sync>;

/// A process on the test network. Once it has left, it sends nothing, not even responses to earlier requests.
#[derive(Clone)]
struct Member {
    service: Weak<dyn Service>,
    left: Arc<AtomicBool>,
}

/// The network between all nodes of a test.
#[derive(Clone, Default)]
pub(crate) struct MemoryNetwork {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<NodeId, Member>,
    /// The cut links as (from, to), with the time at which each was cut.
    cut: BTreeMap<(NodeId, NodeId), Instant>,
    /// The methods whose responses are dropped.
    lost_responses: BTreeSet<Method>,
    sent: BTreeMap<(NodeId, NodeId, u16), u64>,
    hook: Option<Hook>,
}

impl std::fmt::Debug for MemoryNetwork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemoryNetwork")
    }
}

impl MemoryNetwork {
    /// Adds a node that other nodes reach through `service`, and returns its client.
    pub(crate) fn join(&self, own: NodeId, service: &Arc<dyn Service>) -> Arc<dyn Peers> {
        let left = Arc::new(AtomicBool::new(false));
        let member = Member { service: Arc::downgrade(service), left: Arc::clone(&left) };
        self.state.lock().nodes.insert(own, member);
        Arc::new(MemoryPeers { own, left, network: self.clone() })
    }

    /// Disconnects a process from the network, even if it keeps running.
    pub(crate) fn leave(&self, node: NodeId) {
        if let Some(member) = self.state.lock().nodes.remove(&node) {
            member.left.store(true, Ordering::SeqCst);
        }
    }

    /// Cuts the link from `from` to `to`. The opposite direction stays open.
    pub(crate) fn cut_one_way(&self, from: NodeId, to: NodeId) {
        self.state.lock().cut.entry((from, to)).or_insert_with(Instant::now);
    }

    pub(crate) fn cut(&self, one: NodeId, other: NodeId) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&self, node: NodeId) {
        let others: Vec<NodeId> = self.state.lock().nodes.keys().copied().filter(|&other| other != node).collect();
        others.into_iter().for_each(|other| self.cut(node, other));
    }

    /// Restores all links.
    pub(crate) fn heal(&self) {
        self.state.lock().cut.clear();
    }

    /// Starts or stops dropping the responses to `method`.
    pub(crate) fn lose_responses(&self, method: Method, lose: bool) {
        let deaf = &mut self.state.lock().lost_responses;
        if lose {
            deaf.insert(method)
        } else {
            deaf.remove(&method)
        };
    }

    pub(crate) fn set_hook(&self, hook: Option<Hook>) {
        self.state.lock().hook = hook;
    }

    /// Returns the number of messages of `method` sent so far between all nodes.
    pub(crate) fn sent(&self, method: Method) -> u64 {
        let state = self.state.lock();
        state.sent.iter().filter(|((_, _, of), _)| *of == method.0).map(|(_, count)| count).sum()
    }

    /// Returns the receiver of a message.
    async fn deliver(
        &self,
        from: &MemoryPeers,
        to: NodeId,
        method: Method,
    ) -> Result<(Member, Arc<dyn Service>), CallError> {
        let hook = {
            let mut state = self.state.lock();
            *state.sent.entry((from.own, to, method.0)).or_default() += 1;
            state.hook.clone()
        };
        if let Some(hook) = hook {
            hook(from.own, to, method).await;
        }

        // Model silent packet loss: the sender gets no error while the link is cut.
        if from.left.load(Ordering::SeqCst) {
            return pending().await;
        }
        if self.is_cut(from.own, to) {
            return Err(self.reset_when_healed(from.own, to, to).await);
        }

        let member = self.state.lock().nodes.get(&to).cloned();
        let found = member.and_then(|member| Some((member.clone(), member.service.upgrade()?)));
        found.ok_or(CallError::Unreachable { node: to, reason: "nobody is there".to_owned() })
    }

    async fn carry_back<T>(
        &self,
        from: &MemoryPeers,
        to: (NodeId, &Member),
        method: Method,
        response: Result<T, CallError>,
    ) -> Result<T, CallError> {
        if from.left.load(Ordering::SeqCst) || self.state.lock().lost_responses.contains(&method) {
            return pending().await;
        }
        if to.1.left.load(Ordering::SeqCst) || self.is_cut(to.0, from.own) {
            return Err(self.reset_when_healed(to.0, from.own, to.0).await);
        }
        response
    }

    /// Fails a lost call to `callee` once the link works again. A real connection never loses a message and stays open.
    async fn reset_when_healed(&self, from: NodeId, to: NodeId, callee: NodeId) -> CallError {
        while self.is_cut(from, to) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        CallError::NoResponse { node: callee, reason: "the connection was reset".to_owned() }
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().cut.contains_key(&(from, to))
    }
}

/// One node's client on the test network.
struct MemoryPeers {
    own: NodeId,
    left: Arc<AtomicBool>,
    network: MemoryNetwork,
}

impl std::fmt::Debug for MemoryPeers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryPeers").field("own", &self.own).finish_non_exhaustive()
    }
}

/// Timeout of a stuck upload, which models the keep-alive of the real network.
const STUCK: Duration = Duration::from_secs(1);

#[async_trait]
impl Peers for MemoryPeers {
    async fn call(&self, to: NodeId, method: Method, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let call = async {
            let (member, service) = self.network.deliver(self, to, method).await?;
            let response = service.call(self.own, method, body).await;
            self.network.carry_back(self, (to, &member), method, response).await
        };
        let lost = || CallError::NoResponse { node: to, reason: format!("no answer within {timeout:?}") };
        tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| Err(lost()))
    }

    async fn upload(&self, to: NodeId, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        let lost = move || CallError::NoResponse { node: to, reason: "the link is cut".to_owned() };
        let delivered = tokio::time::timeout(STUCK, self.network.deliver(self, to, method)).await;
        let (member, service) = delivered.map_err(|_| lost())??;
        let web = self.network.clone();
        let own = self.own;
        let pieces = pieces.map(move |piece| if web.is_cut(own, to) { Err(lost()) } else { piece }).boxed();
        let response = service.upload(self.own, method, header, pieces).await;
        let response =
            tokio::time::timeout(STUCK, self.network.carry_back(self, (to, &member), method, response)).await;
        response.unwrap_or_else(|_| Err(lost()))
    }

    async fn download(&self, to: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        let (_, service) = self.network.deliver(self, to, method).await?;
        service.download(self.own, method, header).await
    }

    fn keep_alive(&self, _: NodeId) {}

    /// Behaves as if nodes were in constant contact unless their link is cut.
    fn since_last_message(&self, node: NodeId) -> Option<Duration> {
        let state = self.network.state.lock();
        state.nodes.get(&node)?;
        Some(state.cut.get(&(node, self.own)).map_or(Duration::ZERO, |since| since.elapsed()))
    }
}
