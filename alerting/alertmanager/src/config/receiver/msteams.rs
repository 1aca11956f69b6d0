//! Configuration of Microsoft Teams: legacy connectors (`msteams`) and workflows (`msteamsv2`).

use super::prelude::*;

block! {
    pub struct Msteams as "msteams.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        webhook_url: Option<SecretUrl>,
        webhook_url_file: String,
        title: String = r#"{{ template "msteams.default.title" . }}"#,
        summary: String = r#"{{ template "msteams.default.summary" . }}"#,
        text: String = r#"{{ template "msteams.default.text" . }}"#,
    }
}

block! {
    pub struct MsteamsV2 as "msteamsv2.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        webhook_url: Option<SecretUrl>,
        webhook_url_file: String,
        title: String = r#"{{ template "msteamsv2.default.title" . }}"#,
        text: String = r#"{{ template "msteamsv2.default.text" . }}"#,
    }
}

impl Check for Msteams {
    fn check(&mut self) -> Result<(), String> {
        check_one("webhook_url", self.webhook_url.is_some(), &self.webhook_url_file)
    }
}

impl Check for MsteamsV2 {
    fn check(&mut self) -> Result<(), String> {
        check_one("webhook_url", self.webhook_url.is_some(), &self.webhook_url_file)
    }
}

impl Inherit for Msteams {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}

impl Inherit for MsteamsV2 {
    /// Unlike other kinds, this one inherits the global proxy URL even if it has its own `http_config`.
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        if let (Some(own), Some(common)) = (&mut self.http_config, &global.http_config)
            && own.proxy.proxy_url.is_none()
        {
            own.proxy.proxy_url = common.proxy.proxy_url.clone();
        }
        Ok(())
    }
}
