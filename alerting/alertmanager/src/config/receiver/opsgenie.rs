use std::collections::BTreeMap;

use super::prelude::*;
use crate::config::scalar::check_template;

block! {
    pub struct Opsgenie as "opsgenie.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_key: Secret,
        api_key_file: String,
        api_url: Option<Url>,
        message: String = r#"{{ template "opsgenie.default.message" . }}"#,
        description: String = r#"{{ template "opsgenie.default.description" . }}"#,
        source: String = r#"{{ template "opsgenie.default.source" . }}"#,
        details: BTreeMap<String, String>,
        entity: String,
        responders: Vec<OpsgenieResponder>,
        actions: String,
        tags: String,
        note: String,
        priority: String,
        update_alerts: bool,
    }
}

block! {
    /// A responder whom Opsgenie notifies.
    pub struct OpsgenieResponder as "opsgenie.OpsGenieConfigResponder" {
        id: String,
        name: String,
        username: String,
        /// `team`, `teams`, `user`, `escalation`, `schedule`, or a template.
        kind as "type": String,
    }
}

impl Check for OpsgenieResponder {
    fn check(&mut self) -> Result<(), String> {
        let Self { id, name, username, kind } = &*self;
        let shown = format!("{{{id} {name} {username} {kind}}}");
        if id.is_empty() && name.is_empty() && username.is_empty() {
            let text = "has to have at least one of id, username or name specified";
            return Err(format!("opsGenieConfig responder {shown} {text}"));
        }
        if kind.contains("{{") {
            let text = "type contains invalid template syntax";
            return check_template(kind).map_err(|error| format!("opsGenieConfig responder {shown} {text}: {error}"));
        }
        if !matches!(&*kind.to_lowercase(), "team" | "teams" | "user" | "escalation" | "schedule") {
            let text = "type does not match valid options ^(team|teams|user|escalation|schedule)$";
            return Err(format!("opsGenieConfig responder {shown} {text}"));
        }
        Ok(())
    }
}

impl Check for Opsgenie {
    fn check(&mut self) -> Result<(), String> {
        reject_both(!self.api_key.is_empty(), &self.api_key_file, "api_key")
    }
}

impl Inherit for Opsgenie {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        inherit_url(&mut self.api_url, &global.opsgenie_api_url, "no global OpsGenie URL set")?;
        self.api_url = self.api_url.as_ref().map(Url::as_folder);
        let common = (&global.opsgenie_api_key, &global.opsgenie_api_key_file);
        inherit_pair((&mut self.api_key, &mut self.api_key_file), common);
        reject(
            self.api_key.is_empty() && self.api_key_file.is_empty(),
            "no global OpsGenie API Key set either inline or in a file",
        )
    }
}
