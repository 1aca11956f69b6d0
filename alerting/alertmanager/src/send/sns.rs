//! The Amazon SNS integration, which publishes to a topic, a phone number or a device endpoint.

mod keys;
mod sign;

use std::collections::BTreeMap;

use async_trait::async_trait;
use form_urlencoded::Serializer;
use pharos_http_client::cloud::aws::{Scope, endpoint};
use url::Url;

use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use super::truncate::{truncate_bytes, truncate_chars};
use super::{Failure, FailureReason, SendResult, SenderOptions, idempotency};
use crate::config::Sns;
use keys::{Credentials, Identity};
use sign::signed;

/// The limit covers the names, types and values of the attributes too.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// The size that the values of all attributes may take, so that there is room for the text.
const ATTRIBUTE_VALUES_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
const DATA_TYPE: &str = "String";
const SMS_CHARS_MAX: usize = 1600;
/// SNS requires a subject of fewer than 100 characters.
const SUBJECT_CHARS_MAX: usize = 99;

#[derive(Debug)]
pub(super) struct Publisher {
    config: Sns,
    credentials: Credentials,
}

impl Publisher {
    pub(super) fn new(config: &Sns, options: &SenderOptions) -> Self {
        Self { config: config.clone(), credentials: Credentials::new(config, options) }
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

        let subject = renderer.text(subject, &default.subject).replace(char::is_control, " ");
        let subject = truncate_chars(&subject, SUBJECT_CHARS_MAX);
        let value_bytes_max = ATTRIBUTE_VALUES_BYTES_MAX / attributes.len().max(1);
        let attribute = |(name, value): (&String, &String)| {
            (renderer.name(name, name), truncate_bytes(&renderer.text(value, ""), value_bytes_max))
        };
        let mut attributes: BTreeMap<_, _> = attributes.iter().map(attribute).collect();

        let mut text = renderer.text(message, &default.message);
        let fit = |text: &str, attributes: &BTreeMap<String, String>| {
            if !phone_number.is_empty() {
                return truncate_chars(text, SMS_CHARS_MAX);
            }
            let taken: usize = attributes.iter().map(|(name, value)| name.len() + DATA_TYPE.len() + value.len()).sum();
            truncate_bytes(text, MESSAGE_BYTES_MAX.saturating_sub(taken + subject.len()))
        };
        if fit(&text, &attributes) != text {
            attributes.insert("truncated".to_owned(), "true".to_owned());
            text = fit(&text, &attributes);
        }

        form.append_pair("Message", &text);
        if !subject.is_empty() {
            form.append_pair("Subject", &subject);
        }
        for (number, (name, value)) in (1..).zip(&attributes) {
            let key = |part: &str| format!("MessageAttributes.entry.{number}.{part}");
            form.append_pair(&key("Name"), name);
            form.append_pair(&key("Value.DataType"), DATA_TYPE).append_pair(&key("Value.StringValue"), value);
        }

        Ok(form.finish())
    }
}

#[async_trait]
impl Service for Publisher {
    async fn authenticate(&self) -> Result<(), SendResult> {
        self.credentials.refresh().await
    }

    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let Identity { region, keys } = self.credentials.current();
        renderer.hide(keys.secret.expose());
        renderer.hide(keys.token.expose());
        let url = match renderer.name(&self.config.api_url, "") {
            own if own.is_empty() => Url::parse(&endpoint("sns", &region))
                .map_err(|_| rejected(&format!("{region:?} is not a valid region")))?,
            own => Url::parse(&own).map_err(|_| rejected("api_url is not a valid URL"))?,
        };
        let scope = Scope { region: &region, service: "sns", at: renderer.message.now };
        Ok(vec![signed(url, self.form(renderer)?, &keys, scope)?.step("publish")])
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
}

fn rejected(text: &str) -> SendResult {
    SendResult::rejected(FailureReason::Other, text)
}

#[cfg(test)]
mod tests;
