//! A wrapper that records metrics for the attempts of any sender.

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

use super::context::SenderContext;
use super::{Message, SendResult, Sender};
use crate::deliver::lease::ATTEMPT_MAX;

/// The time limit of an attempt in any sender. It is one second shorter than the caller's timeout, so that the sender
/// can report what it knows before it is cancelled.
pub(super) const LIMIT: Duration = ATTEMPT_MAX.saturating_sub(Duration::from_secs(1));

#[derive(Debug)]
pub(super) struct MeteredSender {
    sender: Box<dyn Sender>,
    context: SenderContext,
}

/// Records an attempt when it is dropped. An attempt that is cancelled before it has a result counts as failed.
struct Running<'a> {
    context: &'a SenderContext,
    since: Instant,
    send_result: Option<SendResult>,
}

impl MeteredSender {
    pub(super) fn new(sender: Box<dyn Sender>, context: SenderContext) -> Self {
        Self { sender, context }
    }
}

#[async_trait]
impl Sender for MeteredSender {
    async fn send(&self, message: &Message) -> SendResult {
        let mut running = Running { context: &self.context, since: Instant::now(), send_result: None };
        let send_result = self.sender.send(message).await;
        running.send_result = Some(send_result.clone());
        send_result
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.context.metrics.attempted(self.context.kind, self.since.elapsed(), self.send_result.as_ref());
    }
}
