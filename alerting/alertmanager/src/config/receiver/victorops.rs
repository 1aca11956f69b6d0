use std::collections::BTreeMap;

use super::prelude::*;

block! {
    pub struct Victorops as "config.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_key: Secret,
        api_key_file: String,
        api_url: Option<Url>,
        routing_key [always]: String,
        message_type [always]: String = "CRITICAL",
        state_message [always]: String = r#"{{ template "victorops.default.state_message" . }}"#,
        entity_display_name [always]: String = r#"{{ template "victorops.default.entity_display_name" . }}"#,
        monitoring_tool [always]: String = r#"{{ template "victorops.default.monitoring_tool" . }}"#,
        custom_fields: BTreeMap<String, String>,
    }
}

/// Fields that every message has, and which `custom_fields` therefore must not contain.
const FIXED_FIELDS: [&str; 7] = [
    "routing_key",
    "message_type",
    "state_message",
    "entity_display_name",
    "monitoring_tool",
    "entity_id",
    "entity_state",
];

impl Check for Victorops {
    fn check(&mut self) -> Result<(), String> {
        reject(self.routing_key.is_empty(), "missing Routing key in VictorOps config")?;
        reject_both(!self.api_key.is_empty(), &self.api_key_file, "api_key")?;
        match FIXED_FIELDS.into_iter().find(|field| self.custom_fields.contains_key(*field)) {
            Some(field) => Err(format!(
                "victorOps config contains custom field {field} which cannot be used as it conflicts with the fixed/static fields"
            )),
            None => Ok(()),
        }
    }
}

impl Inherit for Victorops {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        inherit_url(&mut self.api_url, &global.victorops_api_url, "no global VictorOps URL set")?;
        self.api_url = self.api_url.as_ref().map(Url::as_folder);
        let common = (&global.victorops_api_key, &global.victorops_api_key_file);
        inherit_pair((&mut self.api_key, &mut self.api_key_file), common);
        reject(self.api_key.is_empty() && self.api_key_file.is_empty(), "no global VictorOps API Key set")
    }
}
