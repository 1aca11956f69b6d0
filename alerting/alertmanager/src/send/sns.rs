//! The Amazon SNS integration, which publishes to a topic, a phone number or a device endpoint.

mod keys;
mod sign;

use std::collections::BTreeMap;

use form_urlencoded::Serializer;
use parking_lot::Mutex;
use pharos_http_client::cloud::aws::{Keys, Scope};
use pharos_model::TimestampMs;
use url::Url;

use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use super::truncate::{truncate_bytes, truncate_chars};
use super::{Failure, FailureReason, SendResult, idempotency};
use crate::config::Sns;
use keys::{Role, Source};
use sign::signed;

/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
const MESSAGE_BYTES_MAX: usize = 256 << 10;
const SMS_CHARS_MAX: usize = 1600;
/// SNS requires a subject of fewer than 100 characters.
const SUBJECT_CHARS_MAX: usize = 99;
/// The temporary credentials of a role are refreshed this long before they expire.
const RENEWED_BEFORE_MS: i64 = 60_000;

#[derive(Debug)]
pub(super) struct Publisher {
    config: Sns,
    /// The environment variables in which AWS credentials are looked up.
    environment: BTreeMap<String, String>,
    /// The cached credentials of the assumed role, and their expiry time.
    session: Mutex<Option<(Keys, TimestampMs)>>,
}

impl Publisher {
    pub(super) fn new(config: &Sns, environment: &BTreeMap<String, String>) -> Self {
        Self { config: config.clone(), environment: environment.clone(), session: Mutex::default() }
    }

    fn region(&self) -> Result<&str, SendResult> {
        let known = ["AWS_REGION", "AWS_DEFAULT_REGION"].iter().find_map(|name| self.environment.get(*name));
        let region = if self.config.sigv4.region.is_empty() { known } else { Some(&self.config.sigv4.region) };
        region.map(String::as_str).ok_or_else(|| rejected("no region: neither sigv4.region nor AWS_REGION is set"))
    }

    /// Builds the STS request that assumes `role`.
    fn assume(&self, renderer: &Renderer<'_>, role: &Role) -> Result<Request, SendResult> {
        let region = self.region()?;
        let fips = if self.config.sigv4.use_fips_sts_endpoint { "-fips" } else { "" };
        let url = address(&format!("sts{fips}"), region)?;
        let scope = Scope { region, service: "sts", at: renderer.message.now };
        match &role.asker {
            Some(keys) => signed(url, role.form(), keys, scope),
            None => Ok(sign::unsigned(url, role.form())),
        }
    }

    fn publish(&self, renderer: &Renderer<'_>, keys: &Keys) -> Result<Vec<Request>, SendResult> {
        let region = self.region()?;
        let url = match renderer.name(&self.config.api_url, "") {
            own if own.is_empty() => address("sns", region)?,
            own => Url::parse(&own).map_err(|_| rejected("api_url is not a valid URL"))?,
        };
        let scope = Scope { region, service: "sns", at: renderer.message.now };
        Ok(vec![signed(url, self.form(renderer)?, keys, scope)?.step("publish")])
    }

    fn form(&self, renderer: &Renderer<'_>) -> Result<String, SendResult> {
        let Sns { topic_arn, phone_number, target_arn, subject, message, attributes, .. } = &self.config;
        let default = Sns::default();
        let mut form = Serializer::new(String::new());
        form.append_pair("Action", "Publish").append_pair("Version", "2010-03-31");
        for (key, template) in [("TopicArn", topic_arn), ("PhoneNumber", phone_number), ("TargetArn", target_arn)] {
            if !template.is_empty() {
                let to = renderer.secret_text(key, template, "")?;
                if to.ends_with(".fifo") {
                    // A FIFO topic drops a message whose deduplication id it has seen in the last five minutes.
                    form.append_pair("MessageGroupId", &renderer.incident_key());
                    form.append_pair("MessageDeduplicationId", &idempotency::key(renderer.message));
                }
                form.append_pair(key, &to);
            }
        }
        let text = renderer.text(message, &default.message);
        let cut = if phone_number.is_empty() {
            truncate_bytes(&text, MESSAGE_BYTES_MAX)
        } else {
            truncate_chars(&text, SMS_CHARS_MAX)
        };
        form.append_pair("Message", &cut);
        let subject = renderer.text(subject, &default.subject).replace(char::is_control, " ");
        if !subject.is_empty() {
            form.append_pair("Subject", &truncate_chars(&subject, SUBJECT_CHARS_MAX));
        }
        let mut attributes: BTreeMap<_, _> =
            attributes.iter().map(|(name, value)| (renderer.name(name, name), renderer.text(value, ""))).collect();
        if cut != text {
            attributes.insert("truncated".to_owned(), "true".to_owned());
        }
        for (number, (name, value)) in (1..).zip(&attributes) {
            let key = |part: &str| format!("MessageAttributes.entry.{number}.{part}");
            form.append_pair(&key("Name"), name);
            form.append_pair(&key("Value.DataType"), "String").append_pair(&key("Value.StringValue"), value);
        }
        Ok(form.finish())
    }
}

impl Service for Publisher {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let role = match keys::find(&self.config.sigv4, &self.environment, renderer)? {
            Source::Keys(keys) => return self.publish(renderer, &keys),
            Source::Role(role) => role,
        };
        let session = self.session.lock().clone().filter(|(_, end)| renderer.message.now < end - RENEWED_BEFORE_MS);
        match session {
            Some((keys, _)) => self.publish(renderer, &keys),
            None => Ok(vec![self.assume(renderer, &role)?]),
        }
    }

    /// Also checks the body, because AWS reports some throttling errors with a status code that is not retryable.
    fn send_result(&self, response: &Response) -> SendResult {
        let send_result = response.send_result();
        match send_result {
            SendResult::Rejected(failure) if response.body.contains("<Code>Throttl") => {
                let failure = Failure { reason: FailureReason::RateLimited, ..failure };
                SendResult::Later { retry_after: response.retry_after, failure }
            }
            send_result => send_result,
        }
    }

    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        let Some(last) = responses.last() else { return self.requests(renderer) };
        match keys::of_role(&last.body).filter(|_| last.status == 200) {
            Some((keys, end)) => {
                keys::hide(&keys, renderer);
                *self.session.lock() = Some((keys.clone(), end));
                self.publish(renderer, &keys)
            }
            None => Err(self.send_result(last)),
        }
    }
}

fn rejected(text: &str) -> SendResult {
    SendResult::rejected(FailureReason::Other, text)
}

/// Returns the endpoint of an AWS service in a region.
fn address(service: &str, region: &str) -> Result<Url, SendResult> {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let url = Url::parse(&format!("https://{service}.{region}.{domain}/"));
    url.map_err(|_| rejected(&format!("{region:?} is not a valid region")))
}

#[cfg(test)]
mod tests;
