//! The Discord integration, which posts a message with one embed to a channel's webhook.

use serde_json::json;

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, without_empty};
use super::service::Service;
use super::truncate::truncate_chars;
use crate::config::Discord;

/// <https://discord.com/developers/docs/resources/message#embed-object-embed-limits>
const TITLE_CHARS_MAX: usize = 256;
const DESCRIPTION_CHARS_MAX: usize = 4096;
const CONTENT_CHARS_MAX: usize = 2000;

const RED: u32 = 0x99_2d22;
const GREEN: u32 = 0x2e_cc71;

impl Service for Discord {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let address = self.webhook_url.as_ref().map_or("", |url| url.expose());
        let address = renderer.secret("webhook_url", address, &self.webhook_url_file)?;
        let text = |template: &str, default: &str, max| truncate_chars(&renderer.text(template, default), max);
        let mut body = without_empty(json!({ "username": self.username, "avatar_url": self.avatar_url }));
        body["content"] = text(&self.content, &default.content, CONTENT_CHARS_MAX).into();
        body["embeds"] = json!([{
            "title": text(&self.title, &default.title, TITLE_CHARS_MAX),
            "description": text(&self.message, &default.message, DESCRIPTION_CHARS_MAX),
            "color": if renderer.is_resolved() { GREEN } else { RED },
        }]);
        Ok(vec![Request::post(address, &body)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::FailureReason;
    use crate::send::testing::{message, test_context};

    const URL: &str = "https://discord.com/api/webhooks/1/secret";

    #[tokio::test]
    async fn a_message_is_one_embed() {
        let receiver = format!("discord_configs: [{{webhook_url: '{URL}', title: T, message: M, username: U}}]");
        for (firing, color) in [(1, RED), (0, GREEN)] {
            let sent = test_context().send_to(&receiver, &message(firing), &[(204, "")]).await;
            assert_eq!(sent.requested, [format!("POST {URL}")]);
            let embeds = json!([{ "title": "T", "description": "M", "color": color }]);
            assert_eq!(sent.bodies, [json!({ "content": "", "username": "U", "embeds": embeds })]);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn texts_are_truncated_to_the_limits_of_discord() {
        let texts = ["content", "title", "message"].map(|key| format!("{key}: {}", "x".repeat(5000)));
        let receiver = format!("discord_configs: [{{webhook_url: '{URL}', {}}}]", texts.join(", "));
        let sent = test_context().send_to(&receiver, &message(1), &[(204, "")]).await;
        let content = &sent.bodies[0]["content"];
        let embed = &sent.bodies[0]["embeds"][0];
        let chars =
            [content, &embed["title"], &embed["description"]].map(|text| text.as_str().unwrap().chars().count());
        assert_eq!(chars, [2000, 256, 4096]);
    }

    #[tokio::test]
    async fn a_webhook_that_is_gone_is_a_final_failure() {
        let receiver = format!("discord_configs: [{{webhook_url: '{URL}'}}]");
        let text = r#"{"message": "Unknown Webhook", "code": 10015}"#;
        let sent = test_context().send_to(&receiver, &message(1), &[(404, text)]).await;
        let message = format!("unexpected status code 404: {text}");
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, message));
    }
}
