//! The VictorOps (Splunk On-Call) integration. The service identifies incidents by `entity_id`.

use serde_json::{Value, json};

use super::SendResult;
use super::address::below;
use super::renderer::Renderer;
use super::request::Request;
use super::service::Service;
use super::truncate::truncate_chars;
use crate::config::Victorops;

/// <https://help.victorops.com/knowledge-base/incident-fields-glossary/>
const STATE_MESSAGE_CHARS_MAX: usize = 20_480;
/// The message types that are valid for firing alerts.
const TYPES: [&str; 3] = ["INFO", "WARNING", "CRITICAL"];

impl Service for Victorops {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let key = renderer.secret("api_key", self.api_key.expose(), &self.api_key_file)?;
        let routing_key = renderer.secret_text("routing_key", &self.routing_key, "")?;

        let kind = renderer.name(&self.message_type, &default.message_type);
        let kind = match &*kind {
            _ if renderer.is_resolved() => "RECOVERY",
            known if TYPES.contains(&known) => known,
            _ => "CRITICAL",
        };

        let state = renderer.text(&self.state_message, &default.state_message);
        let mut body = json!({
            "message_type": kind,
            "entity_id": renderer.incident_key(),
            "entity_display_name": renderer.text(&self.entity_display_name, &default.entity_display_name),
            "state_message": truncate_chars(&state, STATE_MESSAGE_CHARS_MAX),
            "monitoring_tool": renderer.text(&self.monitoring_tool, &default.monitoring_tool),
        });
        for (name, template) in &self.custom_fields {
            body[name] = Value::from(renderer.text(template, ""));
        }

        Ok(vec![Request::post(below(self.api_url.as_ref(), &format!("{key}/{routing_key}"))?, &body)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{message, test_context};

    #[tokio::test]
    async fn an_incident_is_opened_and_closed() {
        for (kind, firing, message_type) in [
            ("WARNING", 1, "WARNING"),
            ("warning", 1, "CRITICAL"),
            ("ACKNOWLEDGEMENT", 1, "CRITICAL"),
            ("WARNING", 0, "RECOVERY"),
        ] {
            let texts = "state_message: S, entity_display_name: E, monitoring_tool: M, custom_fields: {Team: a}";
            let receiver =
                format!("victorops_configs: [{{api_key: K, routing_key: R, message_type: {kind}, {texts}}}]");
            let sent = test_context().send_to(&receiver, &message(firing), &[(200, r#"{"result": "success"}"#)]).await;
            let url = "https://alert.victorops.com/integrations/generic/20131114/alert/K/R";
            assert_eq!(sent.requested, [format!("POST {url}")]);
            let body = json!({
                "message_type": message_type, "state_message": "S", "entity_display_name": "E", "monitoring_tool": "M", "Team": "a",
                "entity_id": "af94c9e8f6a3043625e36c6f472fe6be85ac23a9117184ee4cb7b4ad7401a47e",
            });
            assert_eq!(sent.bodies, [body]);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn errors_do_not_name_the_keys() {
        let receiver = "victorops_configs: [{api_key: hidden, routing_key: 'my team'}]";
        let sent = test_context().send_to(receiver, &message(1), &[(404, "nothing at /alert/hidden/my%20team")]).await;
        assert!(sent.requested[0].ends_with("/alert/hidden/my%20team"), "{:?}", sent.requested);
        let text = &sent.send_result.failure().unwrap().message;
        assert!(!text.contains("hidden"), "{text}");
    }
}
