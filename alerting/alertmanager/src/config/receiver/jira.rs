use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use pharos_yaml::decode::{Decode, Decoded, Decoder};
use pharos_yaml::{Content, Node};

use super::prelude::*;
use crate::config::print::{ToYamlValue, YamlValue};

block! {
    pub struct Jira as "jira.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_url: Option<Url>,
        /// `auto`, `cloud` or `datacenter`.
        api_type: String = "auto",
        project: String,
        summary: JiraField = JiraField::from(r#"{{ template "jira.default.summary" . }}"#),
        description: JiraField = JiraField::from(r#"{{ template "jira.default.description" . }}"#),
        labels: Vec<String>,
        priority: String = r#"{{ template "jira.default.priority" . }}"#,
        issue_type: String,
        reopen_transition: String,
        resolve_transition: String,
        wont_fix_resolution: String,
        reopen_duration: Duration,
        fields: BTreeMap<String, Value>,
    }
}

/// A template, given either as a string or together with `enable_update`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JiraField(pub JiraTemplate);

block! {
    pub struct JiraTemplate as "jira.plain" {
        template: String,
        /// Whether the field is also updated in an existing issue. Defaults to true.
        enable_update: Option<bool>,
    }
}

impl From<&str> for JiraField {
    fn from(template: &str) -> Self {
        Self(JiraTemplate { template: template.to_owned(), enable_update: None })
    }
}

impl Decode for JiraField {
    fn type_name() -> Cow<'static, str> {
        JiraTemplate::type_name()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        match &node.content {
            Content::Scalar(_) => Ok(String::decode(decoder, node)?.map(|text| Self::from(&*text))),
            _ => Ok(JiraTemplate::decode(decoder, node)?.map(Self)),
        }
    }
}

impl ToYamlValue for JiraField {
    fn to_yaml_value(&self) -> YamlValue {
        self.0.to_yaml_value()
    }

    fn is_zero(&self) -> bool {
        self.0.is_zero()
    }
}

impl Check for JiraTemplate {}

impl Check for Jira {
    fn check(&mut self) -> Result<(), String> {
        reject(self.project.is_empty(), "missing project in jira_config")?;
        reject(self.issue_type.is_empty(), "missing issue_type in jira_config")?;
        let is_known = matches!(&*self.api_type, "auto" | "cloud" | "datacenter");
        reject(!is_known, "unknown api_type on jira_config, must be auto, cloud or datacenter")
    }
}

impl Inherit for Jira {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        inherit_url(&mut self.api_url, &global.jira_api_url, "no global Jira Cloud URL set")
    }
}
