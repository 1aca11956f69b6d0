//! Rendering of a notification's fields from templates, and reading of the current secrets.
//!
//! A failing template must not prevent a notification. The field falls back to its default text, followed by the error
//! where the field allows it.

use std::collections::BTreeSet;
use std::path::Path;

use parking_lot::Mutex;
use pharos_config::error::MASK;
use pharos_fs::{ConfigFiles, read_text};
use pharos_http_client::SentSecrets;
use serde_json::{Map, Value as Json};
use url::Url;

use super::large::written;
use super::truncate::truncate_chars;
use super::{Failure, FailureReason, Message, SendResult};
use crate::config::Value;
use crate::template::{Texts, WebhookData};

/// Maximum length of a template error that is appended to a text.
const REASON_CHARS_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Renderer<'a> {
    pub(super) message: &'a Message,
    texts: Texts<'a>,
    files: &'a dyn ConfigFiles,
    /// The errors of the templates that failed.
    problems: Mutex<Vec<String>>,
    /// Strings that must be masked in error messages.
    hidden: Mutex<SentSecrets>,
    /// The hosts of receivers, which are masked however short they are.
    hosts: Mutex<BTreeSet<String>>,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(message: &'a Message, texts: Texts<'a>, files: &'a dyn ConfigFiles) -> Self {
        Self { message, texts, files, problems: Mutex::default(), hidden: Mutex::default(), hosts: Mutex::default() }
    }

    /// Limits the number of alerts that templates see. 0 means no limit.
    pub(super) fn with_first(self, alerts_max: u64) -> Self {
        Self { texts: self.texts.with_first(alerts_max), ..self }
    }

    /// Runs `write`, which uses this renderer, and keeps no template data while its result is being sent.
    pub(super) fn write<T>(&self, write: impl FnOnce() -> T) -> T {
        written(self.message, || {
            let result = write();
            self.texts.release_data();
            result
        })
    }

    /// Returns whether none of the alerts is firing.
    pub(super) fn is_resolved(&self) -> bool {
        self.message.firing.is_empty()
    }

    /// Returns the key by which services identify the group's incident. As in the Alertmanager, it is the SHA-256 of
    /// the group key.
    pub(super) fn incident_key(&self) -> String {
        let digest = ring::digest::digest(&ring::digest::SHA256, self.message.group_key.as_bytes());
        digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Renders a human-readable text. If `template` fails, the result is `default`, the field's default template,
    /// followed by the error.
    pub(super) fn text(&self, template: &str, default: &str) -> String {
        let (text, reason) = self.print(|template| self.texts.text(template), template, default);
        with_reason(text, reason)
    }

    /// Like `text`, but renders HTML.
    pub(super) fn html(&self, template: &str, default: &str) -> String {
        let (text, reason) = self.print(|template| self.texts.html(template), template, default);
        with_reason(text, reason.map(|reason| escape(&reason)))
    }

    /// Renders a value with a fixed format, such as a name, URL or color. If `template` fails, `default` is used and
    /// the error is not appended.
    pub(super) fn name(&self, template: &str, default: &str) -> String {
        self.print(|template| self.texts.text(template), template, default).0
    }

    /// Renders the templates in an arbitrary YAML value. A failing template is replaced by its error, and the rest of
    /// the value is kept.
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

    /// Returns the template data as a webhook payload with at most `max_alerts` alerts. 0 means no limit.
    pub(super) fn data(&self, max_alerts: u64) -> WebhookData<'_> {
        self.texts.data(max_alerts)
    }

    /// Returns the current content of `file`, or `inline` if no file is configured. A read error is retryable, because
    /// the file may be missing briefly while it is replaced.
    pub(super) fn current(&self, key: &str, inline: &str, file: &str) -> Result<String, SendResult> {
        if file.is_empty() {
            return Ok(inline.to_owned());
        }
        let text = read_text(self.files, Path::new(file)).map_err(|error| {
            SendResult::later(FailureReason::Other, format!("could not read {key}_file {file}: {error}"))
        })?;
        Ok(text.trim().to_owned())
    }

    /// Like `current`, and also masks the value in errors.
    pub(super) fn secret(&self, key: &str, inline: &str, file: &str) -> Result<String, SendResult> {
        let secret = self.current(key, inline, file)?;
        self.hide(&secret);
        Ok(secret)
    }

    /// Renders a secret that is a template. A failure rejects the notification, because a fallback could reach the
    /// wrong recipient. The template error is not reported, because it may quote the secret.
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

    /// Registers a string to be masked in errors.
    pub(super) fn hide(&self, secret: &str) {
        self.hidden.lock().add(secret);
    }

    pub(super) fn hide_all(&self, secrets: &SentSecrets) {
        self.hidden.lock().add_all(secrets);
    }

    /// Registers a URL to be masked in errors, along with the parts of it that a service may echo.
    pub(super) fn hide_address(&self, url: &Url) {
        self.hide(url.as_str());
        let host = url.host_str().unwrap_or_default();
        if let Some(port) = url.port_or_known_default() {
            self.hide(&format!("{host}:{port}"));
        }
        [url.path(), url.query().unwrap_or_default()].into_iter().for_each(|part| self.hide(part));
        if !host.is_empty() {
            self.hosts.lock().insert(host.to_owned());
        }
    }

    pub(super) fn without_secrets(&self, text: &str) -> String {
        self.hidden.lock().mask(text)
    }

    /// Returns the result with all registered secrets masked.
    pub(super) fn masked(&self, mut send_result: SendResult) -> SendResult {
        if let SendResult::Partial { failure, .. }
        | SendResult::Later { failure, .. }
        | SendResult::Rejected(failure)
        | SendResult::Unknown(failure) = &mut send_result
        {
            let Failure { message, .. } = failure;
            *message =
                self.hosts.lock().iter().fold(self.without_secrets(message), |text, host| text.replace(host, MASK));
        }
        send_result
    }

    /// Takes the template errors collected so far.
    pub(super) fn problems(&self) -> Vec<String> {
        std::mem::take(&mut self.problems.lock())
    }

    /// Renders `template`, or `default` if that fails. Returns the text, and the error in the latter case.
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
                // The default can fail too, because it uses templates that users can override.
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
