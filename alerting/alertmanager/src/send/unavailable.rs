//! A sender for an integration that cannot work yet, such as one whose Secret is missing.

use std::sync::Arc;

use async_trait::async_trait;

use super::attempt::MeteredSender;
use super::context::SenderContext;
use super::{FailureReason, Message, SendResult, Sender, SenderOptions};
use crate::config::Integration;
use crate::template::Templates;

/// Creates a sender whose attempts fail with `reason` and are retried, so that the notifications stay due.
pub fn unavailable_sender(
    integration: &Integration,
    templates: &Arc<Templates>,
    options: &SenderOptions,
    reason: String,
) -> Arc<dyn Sender> {
    let context = SenderContext::new(integration.kind(), templates, options);
    Arc::new(MeteredSender::new(Box::new(Unavailable(reason)), context))
}

#[derive(Debug)]
struct Unavailable(String);

#[async_trait]
impl Sender for Unavailable {
    async fn send(&self, _: &Message) -> SendResult {
        SendResult::later(FailureReason::Other, self.0.as_str())
    }
}
