//! The Mattermost integration, which posts to a channel's webhook. A message has the configured attachments, or one
//! default attachment.

use serde_json::{Value, json};

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, without_empty};
use super::service::Service;
use super::truncate::truncate_chars;
use crate::config::{Mattermost, MattermostAttachment, MattermostField, MattermostPriority};

/// <https://developers.mattermost.com/integrate/webhooks/incoming/#tips-and-best-practices>
const TEXT_CHARS_MAX: usize = 16_383;

impl Service for Mattermost {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let url = self.webhook_url.as_ref().map_or("", |url| url.expose());
        let url = renderer.secret("webhook_url", url, &self.webhook_url_file)?;

        let (text, attachments) = if self.attachments.is_empty() {
            (String::new(), vec![attachment(&self.attachment(), &default.attachment(), renderer)])
        } else {
            let none = MattermostAttachment::default();
            let attachments = self.attachments.iter().map(|one| attachment(one, &none, renderer)).collect();
            (truncate_chars(&renderer.text(&self.text, &default.text), TEXT_CHARS_MAX), attachments)
        };

        let card = self.props.as_ref().map_or("", |props| &props.card);
        let body = without_empty(json!({
            "text": text,
            "channel": renderer.name(&self.channel, ""),
            "username": renderer.name(&self.username, &default.username),
            "icon_url": renderer.name(&self.icon_url, ""),
            "icon_emoji": renderer.name(&self.icon_emoji, ""),
            "type": renderer.name(&self.kind, ""),
            "attachments": attachments,
            "props": without_empty(json!({ "card": renderer.text(card, "") })),
            "priority": self.priority.as_ref().map(|it| priority(it, renderer)),
        }));
        Ok(vec![Request::post(url, &body)])
    }
}

impl Mattermost {
    /// Builds the attachment that the integration's top-level keys describe.
    fn attachment(&self) -> MattermostAttachment {
        MattermostAttachment {
            fallback: self.fallback.clone(),
            color: self.color.clone(),
            pretext: self.pretext.clone(),
            text: self.text.clone(),
            author_name: self.author_name.clone(),
            author_link: self.author_link.clone(),
            author_icon: self.author_icon.clone(),
            title: self.title.clone(),
            title_link: self.title_link.clone(),
            fields: self.fields.clone(),
            thumb_url: self.thumb_url.clone(),
            footer: self.footer.clone(),
            footer_icon: self.footer_icon.clone(),
            image_url: self.image_url.clone(),
        }
    }
}

fn attachment(attachment: &MattermostAttachment, default: &MattermostAttachment, renderer: &Renderer<'_>) -> Value {
    let name = |template: &str, default: &str| renderer.name(template, default);
    let field = |field: &MattermostField| {
        let title = renderer.text(&field.title, "");
        let value = renderer.text(&field.value, "");
        without_empty(json!({ "title": title, "value": value, "short": field.short }))
    };

    without_empty(json!({
        "fallback": renderer.text(&attachment.fallback, &default.fallback),
        "color": name(&attachment.color, &default.color),
        "pretext": renderer.text(&attachment.pretext, ""),
        "text": truncate_chars(&renderer.text(&attachment.text, &default.text), TEXT_CHARS_MAX),
        "author_name": name(&attachment.author_name, ""),
        "author_link": name(&attachment.author_link, ""),
        "author_icon": name(&attachment.author_icon, ""),
        "title": renderer.text(&attachment.title, &default.title),
        "title_link": name(&attachment.title_link, &default.title_link),
        "fields": attachment.fields.iter().map(field).collect::<Vec<_>>(),
        "thumb_url": name(&attachment.thumb_url, ""),
        "footer": renderer.text(&attachment.footer, ""),
        "footer_icon": name(&attachment.footer_icon, ""),
        "image_url": name(&attachment.image_url, ""),
    }))
}

/// Builds the `priority` field, or `null` if none is configured. Options that do not apply to the priority are omitted,
/// because Mattermost would reject them.
fn priority(priority: &MattermostPriority, renderer: &Renderer<'_>) -> Value {
    if priority.priority.is_empty() {
        return Value::Null;
    }
    let level = renderer.name(&priority.priority, "").to_lowercase();
    let level = if matches!(&*level, "urgent" | "important") { &*level } else { "standard" };
    let mut shown = json!({ "priority": level });
    if priority.requested_ack && level != "standard" {
        shown["requested_ack"] = true.into();
    }
    if priority.persistent_notifications && level == "urgent" {
        shown["persistent_notifications"] = true.into();
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{message, test_context};

    const URL: &str = "https://mm.example/hooks/key";
    const OWN: &str = "username: U, fallback: F, color: C, title: T, title_link: L";

    async fn body(keys: &str) -> Value {
        let receiver = format!("mattermost_configs: [{{webhook_url: '{URL}', {OWN}, {keys}}}]");
        let mut sent = test_context().send_to(&receiver, &message(1), &[(200, "ok")]).await;
        assert_eq!((sent.requested, sent.send_result), (vec![format!("POST {URL}")], SendResult::accepted()));
        sent.bodies.remove(0)
    }

    #[tokio::test]
    async fn the_keys_of_a_receiver_make_one_attachment() {
        let keys = "channel: c, text: X, props: {card: K}, fields: [{title: a, value: b, short: false}]";
        let attachment = json!({
            "fallback": "F", "color": "C", "text": "X", "title": "T", "title_link": "L",
            "fields": [{ "title": "a", "value": "b", "short": false }],
        });
        let expected = json!({
            "channel": "c", "username": "U", "attachments": [attachment], "props": { "card": "K" },
        });
        assert_eq!(body(keys).await, expected);
    }

    #[tokio::test]
    async fn attachments_of_its_own_leave_the_text_to_the_message() {
        let keys = format!("text: {}, attachments: [{{text: a}}, {{title: b}}]", "x".repeat(20_000));
        let mut sent = body(&keys).await;
        assert_eq!(sent["text"].take().as_str().unwrap().chars().count(), TEXT_CHARS_MAX);
        assert_eq!(sent["attachments"], json!([{ "text": "a" }, { "title": "b" }]));
    }

    #[tokio::test]
    async fn a_priority_has_only_the_options_that_it_supports() {
        for (priority, expected) in [
            ("Urgent", json!({ "priority": "urgent", "requested_ack": true, "persistent_notifications": true })),
            ("important", json!({ "priority": "important", "requested_ack": true })),
            ("high", json!({ "priority": "standard" })),
            ("''", Value::Null),
        ] {
            let keys =
                format!("priority: {{priority: {priority}, requested_ack: true, persistent_notifications: true}}");
            assert_eq!(body(&keys).await["priority"], expected, "{priority}");
        }
    }
}
