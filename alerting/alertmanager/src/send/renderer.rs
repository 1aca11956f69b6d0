//! What a message is written with: templates that always yield something, and secrets as they are now.
//!
//! A template that fails must not keep people from being notified: they get the default text, with the reason where there is room for it.

use std::path::Path;

use parking_lot::Mutex;
use pharos_config::Secret;
use pharos_config::error::MASK;
use pharos_fs::{ConfigFiles, read_text};
use serde_json::{Map, Value as Json};
use url::Url;

use super::truncate::truncate_chars;
use super::{Failure, FailureReason, Message, SendResult};
use crate::config::Value;
use crate::template::{Texts, WebhookData};

/// Of the reason in a text.
const REASON_CHARS_MAX: usize = 200;
const SECRET_BYTES_MIN: usize = 4;

#[derive(Debug)]
pub(super) struct Renderer<'a> {
    pub(super) message: &'a Message,
    texts: Texts<'a>,
    files: &'a dyn ConfigFiles,
    /// Why templates failed.
    problems: Mutex<Vec<String>>,
    /// What no error may say.
    hidden: Mutex<Vec<Secret>>,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(message: &'a Message, texts: Texts<'a>, files: &'a dyn ConfigFiles) -> Self {
        Self { message, texts, files, problems: Mutex::default(), hidden: Mutex::default() }
    }

    /// The same where templates see no more than so many alerts; 0 for all.
    pub(super) fn with_first(self, alerts_max: u64) -> Self {
        Self { texts: self.texts.with_first(alerts_max), ..self }
    }

    /// Whether none of the alerts fires any more.
    pub(super) fn is_resolved(&self) -> bool {
        self.message.firing.is_empty()
    }

    /// By which services know the group's incident: the Alertmanager's SHA-256 of the group key.
    pub(super) fn incident_key(&self) -> String {
        let digest = ring::digest::digest(&ring::digest::SHA256, self.message.group_key.as_bytes());
        digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// A text that people read. `default` is the template of the same field where nothing is configured.
    pub(super) fn text(&self, template: &str, default: &str) -> String {
        let (text, reason) = self.print(|template| self.texts.text(template), template, default);
        with_reason(text, reason)
    }

    /// The same as HTML.
    pub(super) fn html(&self, template: &str, default: &str) -> String {
        let (text, reason) = self.print(|template| self.texts.html(template), template, default);
        with_reason(text, reason.map(|reason| escape(&reason)))
    }

    /// A text that has to be of some form: a name, an address, a colour. There is no room for a reason.
    pub(super) fn name(&self, template: &str, default: &str) -> String {
        self.print(|template| self.texts.text(template), template, default).0
    }

    /// Any YAML with templates. What fails in it is replaced by the reason, and the rest stays.
    pub(super) fn value(&self, template: &Value) -> Json {
        let reason = match self.texts.value(template) {
            Ok(value) => return value,
            Err(reason) => reason,
        };
        match template {
            Value::List(items) => items.iter().map(|item| self.value(item)).collect(),
            Value::Map(keys) => {
                keys.iter().map(|(key, value)| (self.name(key, key), self.value(value))).collect::<Map<_, _>>().into()
            }
            _ => {
                self.problems.lock().push(reason.clone());
                with_reason(String::new(), Some(reason)).into()
            }
        }
    }

    /// The data of templates as webhooks get it, with no more than so many alerts; 0 for all.
    pub(super) fn data(&self, max_alerts: u64) -> WebhookData<'_> {
        self.texts.data(max_alerts)
    }

    /// What stands in the configuration, or what its file has now. A file may be missing for a moment while it is changed.
    pub(super) fn current(&self, key: &str, inline: &str, file: &str) -> Result<String, SendResult> {
        if file.is_empty() {
            return Ok(inline.to_owned());
        }
        let text = read_text(self.files, Path::new(file)).map_err(|error| {
            SendResult::later(FailureReason::Other, format!("could not read {key}_file {file}: {error}"))
        })?;
        Ok(text.trim().to_owned())
    }

    /// The same of a secret.
    pub(super) fn secret(&self, key: &str, inline: &str, file: &str) -> Result<String, SendResult> {
        let secret = self.current(key, inline, file)?;
        self.hide(&secret);
        Ok(secret)
    }

    /// A secret that is a template. Another one in its place would notify somebody else, so a failing one fails the message; and it may not be
    /// said why, since that may quote it.
    pub(super) fn secret_text(&self, key: &str, inline: &str, file: &str) -> Result<String, SendResult> {
        let template = self.secret(key, inline, file)?;
        let text = self.texts.text(&template);
        let text =
            text.map_err(|_| SendResult::rejected(FailureReason::Other, format!("the template in {key} fails")))?;
        if text.is_empty() {
            return Err(SendResult::rejected(FailureReason::Other, format!("{key} is empty")));
        }
        self.hide(&text);
        Ok(text)
    }

    /// Keeps a text out of errors.
    pub(super) fn hide(&self, secret: &str) {
        // Shorter ones are none, and would spoil the text.
        if secret.len() >= SECRET_BYTES_MIN {
            self.hidden.lock().push(Secret::new(secret));
        }
    }

    /// Keeps an address out of errors, and what services may repeat of it.
    pub(super) fn hide_address(&self, url: &Url) {
        self.hide(url.as_str());
        let host = url.host_str().unwrap_or_default();
        if let Some(port) = url.port_or_known_default() {
            self.hide(&format!("{host}:{port}"));
        }
        [url.path(), url.query().unwrap_or_default()].into_iter().for_each(|part| self.hide(part));
        if !host.is_empty() {
            self.hidden.lock().push(Secret::new(host));
        }
    }

    /// A verdict as others may read it.
    pub(super) fn masked(&self, mut send_result: SendResult) -> SendResult {
        let hidden = std::mem::take(&mut *self.hidden.lock());
        let mut hidden: Vec<_> = hidden.iter().map(Secret::expose).collect();
        // Longer ones hold shorter ones.
        hidden.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        if let SendResult::Later { failure, .. } | SendResult::Rejected(failure) | SendResult::Unknown(failure) =
            &mut send_result
        {
            let Failure { message, .. } = failure;
            *message = hidden.iter().fold(std::mem::take(message), |text, secret| text.replace(secret, MASK));
        }
        send_result
    }

    /// Why templates failed so far.
    pub(super) fn problems(&self) -> Vec<String> {
        std::mem::take(&mut self.problems.lock())
    }

    /// The text and why it is not the one that was asked for.
    fn print(
        &self,
        print: impl Fn(&str) -> Result<String, String>,
        template: &str,
        default: &str,
    ) -> (String, Option<String>) {
        if template.is_empty() {
            return (String::new(), None);
        }
        match print(template) {
            Ok(text) => (text, None),
            Err(reason) => {
                self.problems.lock().push(reason.clone());
                // The default may fail too: it is made of templates that people can replace.
                (print(default).unwrap_or_default(), Some(reason))
            }
        }
    }
}

fn with_reason(text: String, reason: Option<String>) -> String {
    let Some(reason) = reason else { return text };
    let space = if text.is_empty() { "" } else { " " };
    format!("{text}{space}(the template fails: {})", truncate_chars(&reason, REASON_CHARS_MAX))
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests;
