use std::collections::BTreeMap;

use super::prelude::*;

block! {
    pub struct Pagerduty as "pagerduty.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        /// The key for the legacy Events API v1. `service_key_file` selects that API too.
        service_key: Secret,
        service_key_file: String,
        routing_key: Secret,
        routing_key_file: String,
        url: Option<Url>,
        client: String = r#"{{ template "pagerduty.default.client" . }}"#,
        client_url: String = r#"{{ template "pagerduty.default.clientURL" . }}"#,
        description: String = r#"{{ template "pagerduty.default.description" .}}"#,
        details: BTreeMap<String, Value>,
        images: Vec<PagerdutyImage>,
        links: Vec<PagerdutyLink>,
        source: String,
        severity: String,
        class: String,
        component: String,
        group: String,
        /// The timeout of one attempt, or 0 for none.
        timeout [always]: GoDuration,
    }
}

block! {
    pub struct PagerdutyImage as "pagerduty.PagerdutyImage" {
        src: String,
        alt: String,
        href: String,
    }
}

block! {
    pub struct PagerdutyLink as "pagerduty.PagerdutyLink" {
        href: String,
        text: String,
    }
}

/// The default entries of `details`.
const DETAILS: [(&str, &str); 4] = [
    ("firing", "{{ .Alerts.Firing | toJson }}"),
    ("resolved", "{{ .Alerts.Resolved | toJson }}"),
    ("num_firing", "{{ .Alerts.Firing | len }}"),
    ("num_resolved", "{{ .Alerts.Resolved | len }}"),
];

impl Check for PagerdutyImage {}
impl Check for PagerdutyLink {}

impl Check for Pagerduty {
    fn check(&mut self) -> Result<(), String> {
        let routing = !self.routing_key.is_empty();
        let service = !self.service_key.is_empty();
        let has_file = !self.routing_key_file.is_empty() || !self.service_key_file.is_empty();
        reject(!routing && !service && !has_file, "missing service or routing key in PagerDuty config")?;
        reject_both(routing, &self.routing_key_file, "routing_key")?;
        reject_both(service, &self.service_key_file, "service_key")?;
        inherit_text(&mut self.source, &self.client);
        for (key, text) in DETAILS {
            self.details.entry(key.to_owned()).or_insert_with(|| text.into());
        }
        Ok(())
    }
}

impl Inherit for Pagerduty {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        inherit_url(&mut self.url, &global.pagerduty_url, "no global PagerDuty URL set")
    }
}
