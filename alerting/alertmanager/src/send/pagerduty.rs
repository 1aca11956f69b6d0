//! The PagerDuty integration. It uses version 1 of the Events API if a service key is configured, and version 2
//! otherwise.

use serde_json::{Map, Value, json};

use super::renderer::Renderer;
use super::request::{Request, Response, without_empty};
use super::service::Service;
use super::truncate::truncate_chars;
use super::{Failure, FailureReason, SendResult};
use crate::config::Pagerduty;

/// The fixed URL of the Events API v1.
const V1: &str = "https://events.pagerduty.com/generic/2010-04-15/create_event.json";
/// Maximum length of an event's summary, in both API versions.
const SUMMARY_CHARS_MAX: usize = 1024;
const EVENT_BYTES_MAX: usize = 512_000;
const TOO_LONG: &str = "The details were omitted because the event would exceed PagerDuty's limit of 512 kB.";
/// The only severities that PagerDuty accepts.
const SEVERITIES: [&str; 4] = ["critical", "error", "warning", "info"];

impl Service for Pagerduty {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let action = if renderer.is_resolved() { "resolve" } else { "trigger" };
        let summary =
            truncate_chars(&renderer.text(&self.description, &Self::default().description), SUMMARY_CHARS_MAX);
        let details: Map<_, _> = self.details.iter().map(|(key, value)| (key.clone(), renderer.value(value))).collect();
        let (url, mut event, details_at) = if self.is_v1() {
            (V1, self.v1(renderer, action, summary)?, "/details")
        } else {
            let url = self.url.as_ref().map_or("", |url| url.as_str());
            (url, self.v2(renderer, action, summary)?, "/payload/custom_details")
        };
        let mut request = |details| {
            *event.pointer_mut(details_at).expect("both versions have a place for details") = details;
            Request::post(url, &event)
        };
        let whole = request(details.into());
        let is_too_long = whole.body.len() > EVENT_BYTES_MAX;
        Ok(vec![if is_too_long { request(json!({ "error": TOO_LONG })) } else { whole }])
    }

    fn send_result(&self, response: &Response) -> SendResult {
        let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
        let errors = body["errors"].as_array().map(Vec::as_slice).unwrap_or_default();
        let errors: Vec<_> = errors.iter().filter_map(Value::as_str).collect();
        let send_result = match body["message"].as_str() {
            Some(message) => response.send_result_with(&format!("{message}: {}", errors.join(", "))),
            None => response.send_result(),
        };
        match send_result {
            // Version 1 of the API signals rate limiting with a 403.
            SendResult::Rejected(failure) if self.is_v1() && response.status == 403 => SendResult::Later {
                retry_after: response.retry_after,
                failure: Failure { reason: FailureReason::RateLimited, ..failure },
            },
            send_result => send_result,
        }
    }
}

impl Pagerduty {
    fn is_v1(&self) -> bool {
        !self.service_key.is_empty() || !self.service_key_file.is_empty()
    }

    fn v1(&self, renderer: &Renderer<'_>, action: &str, summary: String) -> Result<Value, SendResult> {
        let mut event = json!({
            "service_key": renderer.secret_text("service_key", self.service_key.expose(), &self.service_key_file)?,
            "incident_key": renderer.incident_key(),
            "event_type": action,
            "description": summary,
            "details": {},
        });
        if !renderer.is_resolved() {
            self.add_client(renderer, &mut event);
        }
        Ok(event)
    }

    fn v2(&self, renderer: &Renderer<'_>, action: &str, summary: String) -> Result<Value, SendResult> {
        let print = |template: &str| renderer.name(template, "");
        let severity = print(&self.severity).to_lowercase();
        let severity = SEVERITIES.into_iter().find(|known| *known == severity).unwrap_or("error");

        let mut payload = without_empty(json!({
            "class": print(&self.class), "component": print(&self.component), "group": print(&self.group),
        }));
        payload["summary"] = summary.into();
        payload["source"] = renderer.name(&self.source, &Self::default().client).into();
        payload["severity"] = severity.into();
        payload["custom_details"] = json!({});

        let images = self
            .images
            .iter()
            .map(|image| json!({ "src": print(&image.src), "alt": print(&image.alt), "href": print(&image.href) }));
        let links =
            self.links.iter().map(|link| json!({ "href": print(&link.href), "text": renderer.text(&link.text, "") }));
        let mut event = without_empty(json!({
            "images": images.filter(|image| image["src"] != "").collect::<Vec<_>>(),
            "links": links.filter(|link| link["href"] != "").collect::<Vec<_>>(),
        }));

        event["routing_key"] =
            renderer.secret_text("routing_key", self.routing_key.expose(), &self.routing_key_file)?.into();
        event["dedup_key"] = renderer.incident_key().into();
        event["event_action"] = action.into();
        event["payload"] = payload;
        self.add_client(renderer, &mut event);
        Ok(event)
    }

    fn add_client(&self, renderer: &Renderer<'_>, event: &mut Value) {
        let default = Self::default();
        for (key, template, default) in
            [("client", &self.client, &default.client), ("client_url", &self.client_url, &default.client_url)]
        {
            let text = renderer.name(template, default);
            if !text.is_empty() {
                event[key] = text.into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{INCIDENT, message, test_context};

    const TEXTS: &str = "client: C, client_url: U, description: D";
    const DETAILS: &str = "details: {firing: a, resolved: b, num_firing: 1, num_resolved: 0}";

    fn details() -> Value {
        json!({ "firing": "a", "resolved": "b", "num_firing": 1, "num_resolved": 0 })
    }

    #[tokio::test]
    async fn an_incident_is_opened_and_closed() {
        let more = "severity: Warning, class: K, images: [{src: S}, {alt: without}], links: [{href: H, text: T}]";
        let receiver = format!("pagerduty_configs: [{{routing_key: R, {TEXTS}, {DETAILS}, {more}}}]");
        for (firing, action) in [(1, "trigger"), (0, "resolve")] {
            let accepted = r#"{"status": "success", "message": "Event processed"}"#;
            let sent = test_context().send_to(&receiver, &message(firing), &[(202, accepted)]).await;
            assert_eq!(sent.requested, ["POST https://events.pagerduty.com/v2/enqueue"]);
            let payload = json!({
                "summary": "D", "source": "C", "severity": "warning", "class": "K", "custom_details": details(),
            });
            let event = json!({
                "routing_key": "R", "event_action": action, "dedup_key": INCIDENT, "client": "C", "client_url": "U",
                "images": [{ "src": "S", "alt": "", "href": "" }], "links": [{ "href": "H", "text": "T" }],
                "payload": payload,
            });
            assert_eq!((sent.bodies, sent.send_result), (vec![event], SendResult::accepted()));
        }
    }

    #[tokio::test]
    async fn a_service_key_means_the_older_version() {
        let receiver = format!("pagerduty_configs: [{{service_key: S, {TEXTS}, {DETAILS}}}]");
        for (firing, action) in [(1, "trigger"), (0, "resolve")] {
            let sent = test_context().send_to(&receiver, &message(firing), &[(200, "")]).await;
            assert_eq!(sent.requested, [format!("POST {V1}")]);
            let mut event = json!({
                "service_key": "S", "event_type": action, "incident_key": INCIDENT, "description": "D",
                "details": details(),
            });
            if firing > 0 {
                (event["client"], event["client_url"]) = ("C".into(), "U".into());
            }
            assert_eq!(sent.bodies, [event]);
        }
    }

    #[tokio::test]
    async fn rate_limited_events_are_retried() {
        for (key, status, reason, again) in [
            ("routing_key", 429, FailureReason::RateLimited, true),
            ("routing_key", 403, FailureReason::AuthError, false),
            ("service_key", 403, FailureReason::RateLimited, true),
        ] {
            let sent = test_context()
                .send_to(&format!("pagerduty_configs: [{{{key}: K}}]"), &message(1), &[(status, "")])
                .await;
            assert_eq!(sent.send_result.failure().unwrap().reason, reason, "{key} {status}");
            assert_eq!(matches!(sent.send_result, SendResult::Later { .. }), again, "{key} {status}");
        }
    }

    #[tokio::test]
    async fn a_refusal_has_its_reasons() {
        let text = r#"{"status": "invalid event", "message": "Event object is invalid", "errors": ["Length of 'routing_key' is incorrect"]}"#;
        let sent = test_context().send_to("pagerduty_configs: [{routing_key: KEY}]", &message(1), &[(400, text)]).await;
        let message = "unexpected status code 400: Event object is invalid: Length of 'routing_key' is incorrect";
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, message));
    }

    #[tokio::test]
    async fn details_that_are_too_long_are_left_out() {
        for (key, path) in [("routing_key", "/payload/custom_details"), ("service_key", "/details")] {
            let receiver =
                format!("pagerduty_configs: [{{{key}: K, details: {{a: {}}}}}]", "x".repeat(EVENT_BYTES_MAX));
            let sent = test_context().send_to(&receiver, &message(1), &[(202, "")]).await;
            assert_eq!(sent.bodies[0].pointer(path), Some(&json!({ "error": TOO_LONG })));
        }
    }
}
