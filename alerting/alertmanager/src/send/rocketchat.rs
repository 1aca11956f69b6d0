//! The Rocket.Chat integration, which posts a message with one attachment as a Rocket.Chat user.

use http::HeaderName;
use serde_json::{Value, json};

use super::address::below;
use super::renderer::Renderer;
use super::request::{DETAILS_BYTES_MAX, Request, Response, without_empty};
use super::service::Service;
use super::truncate::{truncate_bytes, truncate_chars};
use super::{FailureReason, SendResult};
use crate::config::{Rocketchat, RocketchatAction, RocketchatField};

const TITLE_CHARS_MAX: usize = 1024;
const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
const USER: HeaderName = HeaderName::from_static("x-user-id");

impl Service for Rocketchat {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let inline = |secret: &Option<pharos_config::Secret>| secret.clone().unwrap_or_default();
        let token = renderer.secret("token", inline(&self.token).expose(), &self.token_file)?;
        let user = renderer.secret("token_id", inline(&self.token_id).expose(), &self.token_id_file)?;

        let name = |template: &str, default: &str| renderer.name(template, default);
        let attachment = without_empty(json!({
            "title": truncate_chars(&renderer.text(&self.title, &default.title), TITLE_CHARS_MAX),
            "title_link": name(&self.title_link, &default.title_link),
            "text": renderer.text(&self.text, &default.text),
            "image_url": name(&self.image_url, ""),
            "thumb_url": name(&self.thumb_url, ""),
            "color": name(&self.color, &default.color),
            "fields": self.fields.iter().map(|field| self.field(field, renderer)).collect::<Vec<_>>(),
            "actions": self.actions.iter().map(|action| self::action(action, renderer)).collect::<Vec<_>>(),
        }));

        let body = without_empty(json!({
            "channel": name(&self.channel, ""),
            "text": renderer.text(&self.message_text, ""),
            "emoji": name(&self.emoji, &default.emoji),
            "avatar": name(&self.icon_url, &default.icon_url),
            "attachments": [attachment],
        }));

        let request = Request::post(below(self.api_url.as_ref(), "api/v1/chat.postMessage")?, &body);
        Ok(vec![request.header(TOKEN, &token)?.header(USER, &user)?])
    }

    /// Also checks the body, because a response with status 200 may report an error.
    fn send_result(&self, response: &Response) -> SendResult {
        let send_result = response.send_result();
        if send_result.failure().is_some() {
            return send_result;
        }
        match response.json() {
            Ok(body) if body["success"] == true => send_result,
            Ok(body) => {
                let error = truncate_bytes(body["error"].as_str().unwrap_or_default(), DETAILS_BYTES_MAX);
                SendResult::rejected(FailureReason::ClientError, format!("error response from Rocket.Chat: {error}"))
            }
            Err(unknown) => unknown,
        }
    }
}

impl Rocketchat {
    fn field(&self, field: &RocketchatField, renderer: &Renderer<'_>) -> Value {
        let RocketchatField { short, title, value } = field;
        let short = short.unwrap_or(self.short_fields);
        without_empty(json!({ "title": renderer.text(title, ""), "value": renderer.text(value, ""), "short": short }))
    }
}

/// Renders an action. Only buttons are supported, with the fields that the Alertmanager sends.
fn action(action: &RocketchatAction, renderer: &Renderer<'_>) -> Value {
    let RocketchatAction { text, url, msg, .. } = action;
    let text = renderer.text(text, "");
    let url = renderer.name(url, "");
    let msg = renderer.text(msg, "");
    without_empty(json!({ "type": "button", "text": text, "url": url, "msg": msg }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{message, test_context};

    #[tokio::test]
    async fn a_user_posts_one_attachment() {
        let keys = "api_url: 'https://chat.example/x/', channel: c, title: T, title_link: L, text: X, color: red, \
                    emoji: ':e:', icon_url: I, short_fields: true, fields: [{title: a, value: b}], \
                    message_text: '{{ .Status }}', actions: [{type: other, text: Go, url: G}]";
        let receiver = format!("rocketchat_configs: [{{token: K, token_id: U, {keys}}}]");
        let sent = test_context().send_to(&receiver, &message(1), &[(200, r#"{"success": true}"#)]).await;
        assert_eq!(sent.requested, ["POST https://chat.example/x/api/v1/chat.postMessage"]);
        assert_eq!((sent.header(0, "x-auth-token"), sent.header(0, "x-user-id")), ("K", "U"));
        let attachment = json!({
            "title": "T", "title_link": "L", "text": "X", "color": "red",
            "fields": [{ "title": "a", "value": "b", "short": true }],
            "actions": [{ "type": "button", "text": "Go", "url": "G" }],
        });
        let body =
            json!({ "channel": "c", "text": "firing", "emoji": ":e:", "avatar": "I", "attachments": [attachment] });
        assert_eq!((sent.bodies, sent.send_result), (vec![body], SendResult::accepted()));
    }

    #[tokio::test]
    async fn a_status_of_200_may_come_with_an_error() {
        let receiver = "rocketchat_configs: [{token: K, token_id: U}]";
        for (status, body, expected) in [
            (
                200,
                r#"{"success": false, "error": "invalid-channel"}"#,
                "error response from Rocket.Chat: invalid-channel",
            ),
            (200, "hello", "could not parse the response as JSON: hello"),
            (401, "", "unexpected status code 401"),
        ] {
            let sent = test_context().send_to(receiver, &message(1), &[(status, body)]).await;
            assert_eq!(sent.send_result.failure().map(|failure| &*failure.message), Some(expected));
        }
    }
}
