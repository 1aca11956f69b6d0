//! The Webex integration, which posts a message to a room. The sender's credentials are in `http_config`.

use serde_json::json;

use super::SendResult;
use super::renderer::Renderer;
use super::request::Request;
use super::service::Service;
use super::truncate::truncate_bytes;
use crate::config::Webex;

/// <https://developer.webex.com/docs/api/v1/messages/create-a-message>
const MESSAGE_BYTES_MAX: usize = 7439;

impl Service for Webex {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let url = self.api_url.as_ref().map_or("", |url| url.as_str());
        let message = renderer.text(&self.message, &Self::default().message);
        let body = json!({
            "markdown": truncate_bytes(&message, MESSAGE_BYTES_MAX),
            "roomId": renderer.secret_text("room_id", &self.room_id, "")?,
        });
        Ok(vec![Request::post(url, &body)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::FailureReason;
    use crate::send::testing::{message, test_context};

    #[tokio::test]
    async fn a_room_gets_markdown() {
        let token = "http_config: {authorization: {credentials: token}}";
        let receiver = format!("webex_configs: [{{room_id: R, message: '{}', {token}}}]", "ä".repeat(5000));
        let sent = test_context().send_to(&receiver, &message(1), &[(200, r#"{"id": "1"}"#)]).await;
        assert_eq!(sent.requested, ["POST https://webexapis.com/v1/messages"]);
        assert_eq!(sent.header(0, "authorization"), "Bearer token");
        let body = &sent.bodies[0];
        assert_eq!((&body["roomId"], body["markdown"].as_str().unwrap().len()), (&json!("R"), 7439));
        assert_eq!(sent.send_result, SendResult::accepted());
        let rejection = r#"{"message": "Failed to get activity."}"#;
        let sent = test_context().send_to(&receiver, &message(1), &[(400, rejection)]).await;
        let text = format!("unexpected status code 400: {rejection}");
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, text));
    }
}
