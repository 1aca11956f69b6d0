//! The webhook integration, which POSTs JSON to any URL.

use super::SendResult;
use super::renderer::Renderer;
use super::request::Request;
use super::service::Service;
use crate::config::Webhook;

impl Service for Webhook {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let url = renderer.secret_text("url", self.url.expose(), &self.url_file)?;
        Ok(vec![match &self.payload {
            Some(payload) => Request::post(url, &renderer.value(payload)),
            None => Request::post(url, &renderer.data(self.max_alerts)),
        }])
    }

    fn alerts_max(&self) -> u64 {
        self.max_alerts
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::send::testing::{message, test_context};

    #[tokio::test]
    async fn it_gets_the_data_of_templates() {
        let mut sent =
            test_context().send_to("webhook_configs: [{url: 'http://a/b?c=d'}]", &message(1), &[(200, "")]).await;
        assert_eq!(sent.requested, ["POST http://a/b?c=d"]);
        let body = &mut sent.bodies[0];
        let alerts: Vec<_> = body["alerts"].take().as_array().unwrap().iter().map(|it| it["status"].clone()).collect();
        assert_eq!(alerts, ["firing", "resolved"]);
        let expected = json!({
            "version": "4", "groupKey": "{}:{alertname=\"Down\"}", "truncatedAlerts": 0, "receiver": "r",
            "status": "firing", "notification_reason": "first notification", "groupLabels": { "alertname": "Down" },
            "commonLabels": { "alertname": "Down" }, "commonAnnotations": {}, "routeLabels": {},
            "externalURL": "http://am", "alerts": null,
        });
        assert_eq!(*body, expected);
    }

    #[tokio::test]
    async fn it_may_get_fewer_alerts_or_something_else() {
        let receiver = "webhook_configs: [{url: 'http://a/', max_alerts: 1}]";
        let sent = test_context().send_to(receiver, &message(2), &[(200, "")]).await;
        assert_eq!(sent.bodies[0]["alerts"].as_array().unwrap().len(), 1);
        assert_eq!(sent.bodies[0]["truncatedAlerts"], 1);
        let payload = "{text: '{{ .Status }}', count: '{{ len .Alerts }}', '{{ .Receiver }}': [1, true, {a: b}]}";
        for (max_alerts, count) in [(0, 2), (1, 1)] {
            let receiver =
                format!("webhook_configs: [{{url: 'http://a/', max_alerts: {max_alerts}, payload: {payload}}}]");
            let sent = test_context().send_to(&receiver, &message(2), &[(200, "")]).await;
            assert_eq!(sent.bodies, [json!({ "text": "firing", "count": count, "r": [1, true, { "a": "b" }] })]);
        }
    }

    #[tokio::test]
    async fn its_address_is_a_template() {
        let url = "http://a/{{ .GroupLabels.alertname }}";
        let sent =
            test_context().send_to(&format!("webhook_configs: [{{url: '{url}'}}]"), &message(1), &[(200, "")]).await;
        assert_eq!(sent.requested, ["POST http://a/Down"]);
    }
}
