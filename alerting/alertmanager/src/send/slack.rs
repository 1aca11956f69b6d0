//! The Slack integration, which posts a message with one attachment to a channel's webhook or to the Web API. With the
//! Web API, it can update a group's first message or reply in its thread, instead of posting further ones.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::renderer::Renderer;
use super::request::{DETAILS_BYTES_MAX, Request, Response, without_empty};
use super::service::Service;
use super::truncate::{truncate_bytes, truncate_chars};
use super::{Failure, FailureReason, SendResult};
use crate::config::{Slack, SlackAction, SlackField};
use crate::message::Reason;

const UPDATE: &str = "https://slack.com/api/chat.update";
/// <https://api.slack.com/reference/messaging/attachments#legacy_fields>
const TITLE_CHARS_MAX: usize = 1024;
/// The keys in the receiver data that identify the message to update. They match the Alertmanager's, because its
/// notification log may be imported.
const MESSAGE: &str = "threadTs";
const CHANNEL: &str = "channelId";
/// Errors that mean that a message can no longer be updated or replied to.
const LOST: [&str; 7] = [
    "message_not_found",
    "cant_update_message",
    "edit_window_closed",
    "channel_not_found",
    "is_inactive",
    "thread_not_found",
    "cannot_reply_to_message",
];
/// Transient errors on Slack's side, which are retried.
const TRANSIENT_ERRORS: [&str; 5] =
    ["ratelimited", "service_unavailable", "internal_error", "fatal_error", "request_timeout"];

impl Service for Slack {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let body = self.body(renderer);
        let Some((message, channel)) = self.sent_before(renderer) else {
            return Ok(vec![self.request(renderer, None, &body)?]);
        };

        let referring_by = |key: &str| {
            let mut body = body.clone();
            body[key] = message.into();
            body["channel"] = channel.into();
            body
        };
        let mut requests = Vec::new();
        if self.update_message {
            requests.push(self.request(renderer, Some(UPDATE), &referring_by("ts"))?);
        }
        if self.post_updates_to_thread {
            requests.push(self.request(renderer, None, &referring_by("thread_ts"))?.step("reply"));
        }
        Ok(requests)
    }

    fn send_result(&self, response: &Response) -> SendResult {
        let send_result = response.send_result();
        if send_result.failure().is_some() {
            return send_result;
        }
        if !response.is_json {
            let text = &response.body;
            return if text == "ok" { send_result } else { rejected(text) };
        }

        let body = match response.json() {
            Ok(body) => body,
            Err(unknown) => return unknown,
        };
        if body["ok"] != true {
            let error = body["error"].as_str().unwrap_or_default();
            return if TRANSIENT_ERRORS.contains(&error) { later(response, error) } else { rejected(error) };
        }

        let stored = [(MESSAGE, "ts"), (CHANNEL, "channel")].map(|(key, name)| Some((key, body[name].as_str()?)));
        let receiver_data = match stored {
            [Some(message), Some(channel)] if self.refers_to_first_message() => {
                [message, channel].map(|(key, value)| (key.to_owned(), value.to_owned())).into()
            }
            _ => BTreeMap::new(),
        };
        SendResult::Accepted { receiver_data }
    }

    /// Posts a new message if the previous one is lost, for example because it was deleted.
    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        let Some(last) = responses.last() else { return self.requests(renderer) };
        let was_sent = self.sent_before(renderer).is_some();
        let is_first_lost = was_sent && is_lost(&responses[0]);
        if is_first_lost && responses.len() == 1 {
            return Ok(vec![self.request(renderer, None, &self.body(renderer))?.step("anew")]);
        }

        let send_result = self.send_result(last);
        if was_sent && !is_first_lost && send_result.failure().is_none() {
            // The response to a reply names the reply, but the next notification must refer to the first message again.
            return Err(SendResult::Accepted { receiver_data: renderer.message.receiver_data.clone() });
        }
        Err(send_result)
    }
}

fn rejected(error: &str) -> SendResult {
    let error = truncate_bytes(error, DETAILS_BYTES_MAX);
    SendResult::rejected(FailureReason::ClientError, format!("error response from Slack: {error}"))
}

fn later(response: &Response, error: &str) -> SendResult {
    let failure =
        Failure { reason: FailureReason::ServerError, message: format!("error response from Slack: {error}") };
    SendResult::Later { retry_after: response.retry_after, failure }
}

fn is_lost(response: &Response) -> bool {
    let body = response.json().unwrap_or_default();
    response.status == 200 && body["error"].as_str().is_some_and(|error| LOST.contains(&error))
}

impl Slack {
    fn refers_to_first_message(&self) -> bool {
        self.update_message || self.post_updates_to_thread
    }

    /// Returns the id and channel of the group's message, if it should be updated or replied to. A group that starts
    /// firing again gets a new message.
    fn sent_before<'a>(&self, renderer: &Renderer<'a>) -> Option<(&'a str, &'a str)> {
        let message = renderer.message;
        let stored = |key| message.receiver_data.get(key).map(String::as_str).filter(|value| !value.is_empty());
        (self.refers_to_first_message() && message.reason != Reason::First)
            .then_some((stored(MESSAGE)?, stored(CHANNEL)?))
    }

    fn request(&self, renderer: &Renderer<'_>, address: Option<&str>, body: &Value) -> Result<Request, SendResult> {
        let token = self.app_token.expose();
        if !token.is_empty() || !self.app_token_file.is_empty() {
            let token = renderer.secret("app_token", token, &self.app_token_file)?;
            let api = self.app_url.as_ref().map_or("", |url| url.as_str());
            return Request::post(address.unwrap_or(api), body).authorization(&format!("Bearer {token}"));
        }
        let url = self.api_url.as_ref().map_or("", |url| url.expose());
        let url = renderer.secret("api_url", url, &self.api_url_file)?;
        Ok(Request::post(address.unwrap_or(&url), body))
    }

    fn body(&self, renderer: &Renderer<'_>) -> Value {
        let default = Self::default();
        let name = |template: &str, default: &str| renderer.name(template, default);
        let text = |template: &str, default: &str| renderer.text(template, default);
        let markdown: Vec<_> = if self.mrkdwn_in.is_empty() {
            ["fallback", "pretext", "text"].map(str::to_owned).into()
        } else {
            self.mrkdwn_in.clone()
        };

        let mut attachment = without_empty(json!({
            "title": truncate_chars(&text(&self.title, &default.title), TITLE_CHARS_MAX),
            "title_link": name(&self.title_link, &default.title_link),
            "pretext": text(&self.pretext, &default.pretext),
            "fields": self.fields.iter().map(|field| self.field(field, renderer)).collect::<Vec<_>>(),
            "actions": self.actions.iter().map(|action| self::action(action, renderer)).collect::<Vec<_>>(),
            "image_url": name(&self.image_url, ""),
            "thumb_url": name(&self.thumb_url, ""),
            "color": name(&self.color, &default.color),
            "mrkdwn_in": markdown,
        }));
        attachment["text"] = text(&self.text, &default.text).into();
        attachment["fallback"] = text(&self.fallback, &default.fallback).into();
        attachment["callback_id"] = name(&self.callback_id, &default.callback_id).into();
        attachment["footer"] = text(&self.footer, &default.footer).into();

        let mut body = without_empty(json!({
            "channel": name(&self.channel, ""),
            "username": name(&self.username, &default.username),
            "icon_emoji": name(&self.icon_emoji, &default.icon_emoji),
            "icon_url": name(&self.icon_url, &default.icon_url),
            "text": text(&self.message_text, ""),
            "attachments": [attachment],
        }));
        if self.link_names {
            body["link_names"] = true.into();
        }
        body
    }

    fn field(&self, field: &SlackField, renderer: &Renderer<'_>) -> Value {
        let SlackField { title, value, short } = field;
        let short = short.unwrap_or(self.short_fields);
        json!({ "title": renderer.text(title, ""), "value": renderer.text(value, ""), "short": short })
    }
}

fn action(action: &SlackAction, renderer: &Renderer<'_>) -> Value {
    let SlackAction { kind, text, url, style, name, value, confirm } = action;
    let print = |template: &str| renderer.name(template, "");
    let confirm = confirm.as_ref().map(|confirm| {
        without_empty(json!({
            "text": renderer.text(&confirm.text, ""),
            "title": renderer.text(&confirm.title, ""),
            "ok_text": print(&confirm.ok_text),
            "dismiss_text": print(&confirm.dismiss_text),
        }))
    });
    let mut shown = without_empty(json!({
        "url": print(url), "style": print(style), "name": print(name), "value": print(value), "confirm": confirm,
    }));
    (shown["type"], shown["text"]) = (print(kind).into(), renderer.text(text, "").into());
    shown
}

#[cfg(test)]
mod tests;
