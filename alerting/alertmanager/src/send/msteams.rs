//! The Microsoft Teams integrations: legacy connectors, which accept a message card, and workflows, which accept an
//! adaptive card.

use serde_json::json;

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use super::truncate::truncate_json_bytes;
use crate::config::{Msteams, MsteamsV2};

/// Teams accepts about 28 KB, but counts more bytes than are sent. A connector's message is truncated to these sizes
/// only after Teams has rejected it.
const TEXT_BYTES_MAX: usize = 16 << 10;
const TITLE_BYTES_MAX: usize = 1 << 10;
/// The text that precedes the real status code in the body of a 200 response.
const ERROR_WITHIN: &str = "endpoint returned HTTP error ";

impl Service for Msteams {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        Ok(vec![self.request(renderer, |text, _| text.to_owned())?])
    }

    fn send_result(&self, response: &Response) -> SendResult {
        outcome(response).send_result()
    }

    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        match responses {
            [] => self.requests(renderer),
            [rejected] if outcome(rejected).status == 413 => {
                Ok(vec![self.request(renderer, truncate_json_bytes)?.step("short")])
            }
            [.., last] => Err(self.send_result(last)),
        }
    }
}

impl Msteams {
    fn request(&self, renderer: &Renderer<'_>, truncate: fn(&str, usize) -> String) -> Result<Request, SendResult> {
        let default = Self::default();
        let url = self.webhook_url.as_ref().map_or("", |url| url.expose());
        let url = renderer.secret("webhook_url", url, &self.webhook_url_file)?;
        let body = json!({
            "@context": "http://schema.org/extensions",
            "type": "MessageCard",
            "title": truncate(&renderer.text(&self.title, &default.title), TITLE_BYTES_MAX),
            "summary": truncate(&renderer.text(&self.summary, &default.summary), TITLE_BYTES_MAX),
            "text": truncate(&renderer.text(&self.text, &default.text), TEXT_BYTES_MAX),
            "themeColor": if renderer.is_resolved() { "2DC72D" } else { "8C1A1A" },
        });
        Ok(Request::post(url, &body))
    }
}

impl Service for MsteamsV2 {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let url = self.webhook_url.as_ref().map_or("", |url| url.expose());
        let url = renderer.secret("webhook_url", url, &self.webhook_url_file)?;

        // A workflow accepts a message that is too long and fails later, so it is cut before the first request.
        let title = truncate_json_bytes(&renderer.text(&self.title, &default.title), TITLE_BYTES_MAX);
        let text = truncate_json_bytes(&renderer.text(&self.text, &default.text), TEXT_BYTES_MAX);

        let title = json!({
            "type": "TextBlock", "text": title,
            "weight": "Bolder", "size": "Medium", "wrap": true, "style": "heading",
            "color": if renderer.is_resolved() { "Good" } else { "Attention" },
        });
        let card = json!({
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.2",
            "body": [title, { "type": "TextBlock", "text": text, "wrap": true }],
            "msteams": { "width": "full" },
        });

        let attachment =
            json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
        Ok(vec![Request::post(url, &json!({ "type": "message", "attachments": [attachment] }))])
    }
}

/// Returns the response with its real status. A connector responds with 200 even if Teams has rejected the message. See
/// <https://learn.microsoft.com/en-us/microsoftteams/platform/webhooks-and-connectors/how-to/connectors-using>.
fn outcome(response: &Response) -> Response {
    let within = response.body.split(ERROR_WITHIN).nth(1).and_then(|rest| rest.get(..3)?.parse().ok());
    let status = within.filter(|_| response.status == 200).unwrap_or(response.status);
    Response { status, ..response.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::FailureReason;
    use crate::send::testing::{message, test_context};

    const URL: &str = "https://example.webhook.office.com/webhookb2/a@b/IncomingWebhook/secret";

    #[tokio::test]
    async fn connectors_take_a_message_card() {
        let receiver = format!("msteams_configs: [{{webhook_url: '{URL}', title: T, summary: S, text: X}}]");
        for (firing, color) in [(1, "8C1A1A"), (0, "2DC72D")] {
            let sent = test_context().send_to(&receiver, &message(firing), &[(200, "1")]).await;
            assert_eq!(sent.requested, [format!("POST {URL}")]);
            let card = json!({
                "@context": "http://schema.org/extensions", "type": "MessageCard",
                "title": "T", "summary": "S", "text": "X", "themeColor": color,
            });
            assert_eq!(sent.bodies, [card]);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn workflows_take_an_adaptive_card() {
        let receiver = format!("msteamsv2_configs: [{{webhook_url: '{URL}', title: T, text: X}}]");
        for (firing, color) in [(1, "Attention"), (0, "Good")] {
            let sent = test_context().send_to(&receiver, &message(firing), &[(202, "")]).await;
            let attachment = &sent.bodies[0]["attachments"][0];
            assert_eq!(sent.bodies[0]["type"], "message");
            assert_eq!(attachment["contentType"], "application/vnd.microsoft.card.adaptive");
            let title = json!({
                "type": "TextBlock", "text": "T", "weight": "Bolder", "size": "Medium", "wrap": true, "style": "heading",
                "color": color,
            });
            assert_eq!(
                attachment["content"]["body"],
                json!([title, { "type": "TextBlock", "text": "X", "wrap": true }])
            );
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn a_connector_says_200_though_teams_refuses() {
        let receiver = format!("msteams_configs: [{{webhook_url: '{URL}'}}]");
        for (status, reason, again) in [(429, FailureReason::RateLimited, true), (403, FailureReason::AuthError, false)]
        {
            let text = format!(
                "Webhook message delivery failed with error: Microsoft Teams endpoint returned HTTP error {status} with ContextId 1."
            );
            let sent = test_context().send_to(&receiver, &message(1), &[(200, &text)]).await;
            assert_eq!(sent.send_result.failure().map(|failure| failure.reason), Some(reason));
            assert_eq!(matches!(sent.send_result, SendResult::Later { .. }), again, "{status}");
        }
    }

    #[tokio::test]
    async fn a_message_that_is_too_large_is_resent_truncated() {
        let within = "Microsoft Teams endpoint returned HTTP error 413 with ContextId 1.";
        let text = "x".repeat(30_000);
        for rejection in [(200, within), (413, "")] {
            let receiver = format!("msteams_configs: [{{webhook_url: '{URL}', text: {text}}}]");
            let sent = test_context().send_to(&receiver, &message(1), &[rejection, (200, "1")]).await;
            let bytes: Vec<_> = sent.bodies.iter().map(|body| body.to_string().len()).collect();
            assert!(bytes[0] > 30_000 && bytes[1] < 18_000, "{bytes:?}");
            assert_eq!(sent.send_result, SendResult::accepted());
            let sent = test_context().send_to(&receiver, &message(1), &[rejection]).await;
            assert_eq!(sent.bodies.len(), 2);
            assert!(matches!(sent.send_result, SendResult::Rejected(_)), "{:?}", sent.send_result);
        }
    }

    #[tokio::test]
    async fn a_workflow_never_gets_a_text_that_is_too_long() {
        let receiver = format!("msteamsv2_configs: [{{webhook_url: '{URL}', text: {}}}]", "x".repeat(50_000));
        let sent = test_context().send_to(&receiver, &message(1), &[(202, "")]).await;
        let bytes: Vec<_> = sent.bodies.iter().map(|body| body.to_string().len()).collect();
        assert!(matches!(bytes[..], [15_000..18_000]), "{bytes:?}");
        assert_eq!(sent.send_result, SendResult::accepted());
    }

    #[tokio::test]
    async fn the_title_and_escaped_characters_count_towards_the_limit() {
        for character in ["x", "ä", "\"", "\n", "\u{1b}"] {
            let long = json!(character.repeat(30_000));
            for (key, responses) in [("msteamsv2", &[(202, "")][..]), ("msteams", &[(413, ""), (200, "1")])] {
                let receiver = format!("{key}_configs: [{{webhook_url: '{URL}', title: {long}, text: {long}}}]");
                let sent = test_context().send_to(&receiver, &message(1), responses).await;
                let bytes = sent.bodies.last().unwrap().to_string().len();
                assert!((17_000..19_000).contains(&bytes), "{key} {character:?}: {bytes}");
            }
        }
    }
}
