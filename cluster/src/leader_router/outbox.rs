//! Forwards the proposals of one write in one call per node, instead of one per partition.
//!
//! Each proposal still finds its leader and is retried on its own. The response of a call waits for all of its
//! proposals, so unrelated writes never share an outbox.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use pharos_model::{NodeId, PartitionId};
use pharos_rpc::peers::CallError;
use pharos_rpc::self_wake::yield_to_joined;
use pharos_wal::entry::group_of;

use super::{LeaderRouter, SendOptions};
use crate::generation::Generation;
use crate::group_messages::{decode_list, encode_list};
use crate::method;
use crate::proposer::ProposeError;

/// A call takes no more proposals than fit into this size, unless it has only one.
const CALL_BYTES_MAX: usize = 1 << 20;

/// Proposes commands that one task waits for together. They may reach their leaders in any order.
pub struct Outbox {
    router: Arc<LeaderRouter>,
    /// The newest call to each node.
    calls: Mutex<BTreeMap<NodeId, Call>>,
}

#[derive(Clone)]
struct Call {
    /// The encoded proposals, until the call takes them.
    waiting: Arc<Mutex<Option<Vec<Bytes>>>>,
    responses: Shared<BoxFuture<'static, Result<Arc<[Bytes]>, CallError>>>,
}

impl Outbox {
    pub(crate) fn new(router: Arc<LeaderRouter>) -> Self {
        Self { router, calls: Mutex::default() }
    }

    /// Proposes a command like [`crate::node::RaftNode::propose_in`].
    pub async fn propose_in(
        &self,
        partition: PartitionId,
        generation: Generation,
        command: Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        self.router.propose_in(group_of(partition), generation, command, sending, Some(self)).await
    }

    /// Sends an encoded proposal together with the others for `node`. The call has the timeout of the first of them.
    pub(super) async fn send(&self, node: NodeId, request: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let (call, at) = self.add(node, request, timeout);
        // The task adds its other proposals before it polls this one again.
        yield_to_joined().await;
        let response = call.responses.await?.get(at).cloned();
        response.ok_or_else(|| CallError::NoResponse { node, reason: "its response is incomplete".to_owned() })
    }

    /// Returns the call that will carry the request, and the position of the request in it.
    fn add(&self, node: NodeId, request: Bytes, timeout: Duration) -> (Call, usize) {
        let mut calls = self.calls.lock();
        if let Some(call) = calls.get(&node)
            && let Some(waiting) = &mut *call.waiting.lock()
            && waiting.iter().map(Bytes::len).sum::<usize>() + request.len() <= CALL_BYTES_MAX
        {
            waiting.push(request);
            return (call.clone(), waiting.len() - 1);
        }

        let waiting = Arc::new(Mutex::new(Some(vec![request])));
        let router = Arc::clone(&self.router);
        let requests = Arc::clone(&waiting);
        let responses = async move {
            let requests = requests.lock().take().unwrap_or_default();
            if let [request] = &requests[..] {
                return Ok([router.call(node, method::PROPOSE, request.clone(), timeout).await?].into());
            }
            let response = router.call(node, method::PROPOSE_MANY, encode_list(&requests), timeout).await?;
            let unreadable =
                |error| CallError::NoResponse { node, reason: format!("its response is invalid: {error}") };
            decode_list(&response).map(Arc::from).map_err(unreadable)
        };

        let call = Call { waiting, responses: responses.boxed().shared() };
        calls.insert(node, call.clone());
        (call, 0)
    }
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbox").finish_non_exhaustive()
    }
}
