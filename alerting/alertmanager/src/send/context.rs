//! What all senders of one integration work with.

use std::sync::Arc;

use pharos_fs::ConfigFiles;
use pharos_model::Clock;
use tokio::runtime::{Handle, RuntimeFlavor};
use tracing::warn;

use super::metrics::Metrics;
use super::renderer::Renderer;
use super::{Message, SendResult, SenderOptions};
use crate::template::Templates;

#[derive(Clone, Debug)]
pub(super) struct SenderContext {
    /// As metrics and logs name it.
    pub(super) kind: &'static str,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Metrics,
    pub(super) files: Arc<dyn ConfigFiles>,
    templates: Arc<Templates>,
}

impl SenderContext {
    pub(super) fn new(kind: &'static str, templates: &Arc<Templates>, options: &SenderOptions) -> Self {
        let SenderOptions { http, metrics, .. } = options;
        let (clock, files, metrics) = (http.clock.clone(), http.fs.clone(), metrics.clone());
        Self { kind, clock, metrics, files, templates: templates.clone() }
    }

    pub(super) fn renderer<'a>(&'a self, message: &'a Message) -> Renderer<'a> {
        Renderer::new(message, self.templates.texts(message), &*self.files)
    }

    /// Tells what went wrong with templates, and gives a verdict without secrets.
    pub(super) fn finish(&self, renderer: &Renderer<'_>, send_result: SendResult) -> SendResult {
        for reason in renderer.problems() {
            self.metrics.template_failed(self.kind);
            let receiver = &*renderer.message.receiver;
            warn!(receiver, integration = self.kind, reason, "template failed, sending the default text");
        }
        renderer.masked(send_result)
    }
}

/// About so many alerts a message is written sooner than another thread takes over the work of this one.
const ALERTS_SOON_WRITTEN: usize = 32;

/// What writing a message gives. One about thousands of alerts takes long enough to hold up others who share the thread.
pub(super) fn written<T>(message: &Message, write: impl FnOnce() -> T) -> T {
    let is_long = message.firing.len() + message.resolved.len() > ALERTS_SOON_WRITTEN;
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if is_long => tokio::task::block_in_place(write),
        // Or there is no other thread.
        _ => write(),
    }
}
