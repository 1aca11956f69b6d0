//! The incident.io integration, which sends the payload of a webhook, with metadata.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use crate::config::Incidentio;

/// <https://api-docs.incident.io/tag/Alert-Events-V2>
const BODY_BYTES_MAX: usize = 512 << 10;

#[derive(Serialize)]
struct Payload<'a, T> {
    #[serde(flatten)]
    webhook: T,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<&'a str, String>,
}

impl Service for Incidentio {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let url = renderer.secret("url", self.url.as_ref().map_or("", |url| url.as_str()), &self.url_file)?;
        let metadata: BTreeMap<&str, String> =
            self.metadata.iter().map(|(key, template)| (key.as_str(), renderer.text(template, ""))).collect();
        let with_alerts = |max| {
            Request::post(&*url, &Payload { webhook: renderer.data(max).of_version("1"), metadata: metadata.clone() })
        };

        let mut request = with_alerts(self.max_alerts);
        if request.body.len() > BODY_BYTES_MAX {
            // One alert is enough to open the incident. The others only add detail.
            request = with_alerts(1);
        }
        if self.alert_source_token.is_empty() && self.alert_source_token_file.is_empty() {
            return Ok(vec![request]);
        }
        let token = self.alert_source_token.expose();
        let token = renderer.secret("alert_source_token", token, &self.alert_source_token_file)?;
        Ok(vec![request.authorization(&format!("Bearer {token}"))?])
    }

    fn alerts_max(&self) -> u64 {
        self.max_alerts
    }

    fn send_result(&self, response: &Response) -> SendResult {
        let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
        let texts = ["message", "error"].map(|key| body[key].as_str().unwrap_or_default().to_owned());
        let errors = body["errors"].as_array().map(Vec::as_slice).unwrap_or_default();
        let errors: Vec<_> =
            errors.iter().map(|error| error.as_str().map_or(error.to_string(), str::to_owned)).collect();
        let details: Vec<_> = texts.into_iter().chain([errors.join(", ")]).filter(|text| !text.is_empty()).collect();
        if details.is_empty() { response.send_result() } else { response.send_result_with(&details.join(": ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::FailureReason;
    use crate::send::testing::{message, test_context};

    const URL: &str = "https://api.incident.io/v2/alert_events/alertmanager/1";

    #[tokio::test]
    async fn the_token_comes_from_the_configuration_or_a_file() {
        let test_context = test_context();
        test_context.files.write("/token", "two\n");
        for (key, header) in
            [("alert_source_token: one", "Bearer one"), ("alert_source_token_file: /token", "Bearer two")]
        {
            let receiver = format!("incidentio_configs: [{{url: '{URL}', {key}}}]");
            let sent = test_context.send_to(&receiver, &message(1), &[(202, r#"{"status": "success"}"#)]).await;
            assert_eq!(sent.requested, [format!("POST {URL}")]);
            assert_eq!(sent.header(0, "authorization"), header);
            assert_eq!(sent.bodies[0]["version"], "1");
            assert_eq!(sent.bodies[0].get("metadata"), None);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn an_alert_that_is_too_long_is_sent_all_the_same() {
        let mut long = message(2);
        long.group_key = "x".repeat(600 << 10).into();
        let receiver = format!("incidentio_configs: [{{url: '{URL}', alert_source_token: t}}]");
        let sent = test_context().send_to(&receiver, &long, &[(202, "")]).await;
        assert_eq!(sent.bodies.len(), 1);
    }

    #[tokio::test]
    async fn a_failure_has_its_reasons() {
        let receiver = format!("incidentio_configs: [{{url: '{URL}', alert_source_token: t}}]");
        let body = r#"{"message": "invalid", "errors": ["a", "b"]}"#;
        let sent = test_context().send_to(&receiver, &message(1), &[(422, body)]).await;
        let text = "unexpected status code 422: invalid: a, b";
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, text));
    }

    #[tokio::test]
    async fn metadata_is_rendered_from_the_alerts_that_are_sent() {
        let keys = "max_alerts: 1, metadata: {count: '{{ len .Alerts }}', team: db}";
        let receiver = format!("incidentio_configs: [{{url: '{URL}', alert_source_token: t, {keys}}}]");
        let sent = test_context().send_to(&receiver, &message(2), &[(202, "")]).await;
        assert_eq!(sent.bodies[0]["metadata"], serde_json::json!({ "count": "1", "team": "db" }));
        assert_eq!(sent.bodies[0]["truncatedAlerts"], 1);
    }
}
