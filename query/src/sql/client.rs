//! A SQL process's connection to its node.

use std::collections::HashMap;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::common::{Result, internal_datafusion_err};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::message::{Call, Opened, ToNode, frame};
use crate::wire::WireFormat;

#[derive(Debug)]
pub(super) struct Client {
    socket: Mutex<UnixStream>,
    /// Numbers are never reused, so that a late reply cannot reach the next statement.
    next_call: AtomicU64,
    /// The node sends only the replies that were asked for, which bounds these queues.
    calls: Mutex<HashMap<u64, mpsc::UnboundedSender<Bytes>>>,
}

/// Dropping it stops the node's work for the call.
struct OpenCall {
    client: Arc<Client>,
    number: u64,
    replies: mpsc::UnboundedReceiver<Bytes>,
}

impl Client {
    pub(super) fn new(socket: UnixStream) -> Self {
        Self { socket: Mutex::new(socket), next_call: AtomicU64::new(0), calls: Mutex::default() }
    }

    /// Blocks while the node does not read, which is the backpressure of a slow HTTP client.
    pub(super) fn send(&self, message: &ToNode) {
        let frame = frame(message);
        if self.socket.lock().write_all(&frame).is_err() {
            // The node has ended.
            std::process::exit(0);
        }
    }

    /// Passes on a reply, or with `None` the end of the replies.
    pub(super) fn receive(&self, call: u64, reply: Option<Bytes>) {
        let mut calls = self.calls.lock();
        match (calls.get(&call), reply) {
            (Some(replies), Some(reply)) => drop(replies.send(reply)),
            _ => drop(calls.remove(&call)),
        }
    }

    pub(super) fn replies(self: &Arc<Self>, call: &Call) -> BoxStream<'static, Bytes> {
        let number = self.next_call.fetch_add(1, Ordering::Relaxed);
        let (sender, replies) = mpsc::unbounded_channel();
        self.calls.lock().insert(number, sender);
        self.send(&ToNode::Call(number, call.to_bytes().into()));
        let next = |mut call: OpenCall| async move {
            let reply = call.replies.recv().await?;
            call.client.send(&ToNode::More(call.number));
            Some((reply, call))
        };
        // Some operators poll their input again after its end.
        stream::unfold(OpenCall { client: Arc::clone(self), number, replies }, next).fuse().boxed()
    }

    pub(super) fn values<T: WireFormat + Send + 'static>(
        self: &Arc<Self>,
        call: &Call,
    ) -> BoxStream<'static, Result<T>> {
        self.replies(call).map(|reply| T::from_bytes(&reply).map_err(|it| internal_datafusion_err!("{it}"))).boxed()
    }

    pub(super) async fn texts(self: &Arc<Self>, call: Call) -> Result<Vec<String>> {
        self.values::<Vec<String>>(&call).try_concat().await
    }

    pub(super) async fn open(self: &Arc<Self>, call: Call) -> Result<Opened> {
        self.values::<Opened>(&call).try_next().await?.ok_or_else(|| internal_datafusion_err!("the node sent no reply"))
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.client.calls.lock().remove(&self.number);
        self.client.send(&ToNode::Close(self.number));
    }
}
