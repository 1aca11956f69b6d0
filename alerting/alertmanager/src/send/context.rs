//! The dependencies of the sender of one integration.

use std::sync::Arc;

use pharos_fs::ConfigFiles;
use pharos_http_client::firewall::Firewall;
use pharos_model::Clock;
use tracing::warn;

use super::metrics::Metrics;
use super::renderer::Renderer;
use super::{Message, SendResult, SenderOptions};
use crate::template::Templates;

#[derive(Clone, Debug)]
pub(super) struct SenderContext {
    /// The kind of integration, as it appears in metrics and logs.
    pub(super) kind: &'static str,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Metrics,
    pub(super) files: Arc<dyn ConfigFiles>,
    pub(super) firewall: Option<Firewall>,
    templates: Arc<Templates>,
}

impl SenderContext {
    pub(super) fn new(kind: &'static str, templates: &Arc<Templates>, options: &SenderOptions) -> Self {
        let SenderOptions { http, metrics, .. } = options;
        let clock = http.clock.clone();
        let files = http.fs.clone();
        let metrics = metrics.clone();
        Self { kind, clock, metrics, files, firewall: options.firewall.clone(), templates: templates.clone() }
    }

    pub(super) fn renderer<'a>(&'a self, message: &'a Message) -> Renderer<'a> {
        Renderer::new(message, self.templates.texts(message), &*self.files)
    }

    /// Logs and counts the template failures of an attempt, and returns its result with secrets masked.
    pub(super) fn finish(&self, renderer: &Renderer<'_>, send_result: SendResult) -> SendResult {
        for reason in renderer.problems() {
            self.metrics.template_failed(self.kind);
            let receiver = &*renderer.message.receiver;
            warn!(receiver, integration = self.kind, reason, "template failed, sending the default text");
        }
        renderer.masked(send_result)
    }
}
