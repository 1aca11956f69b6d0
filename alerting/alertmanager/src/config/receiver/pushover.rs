use std::time::Duration;

use super::prelude::*;

block! {
    pub struct Pushover as "config.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        user_key: Secret,
        user_key_file: String,
        token: Secret,
        token_file: String,
        title: String = r#"{{ template "pushover.default.title" . }}"#,
        message: String = r#"{{ template "pushover.default.message" . }}"#,
        url: String = r#"{{ template "pushover.default.url" . }}"#,
        url_title: String,
        device: String,
        sound: String,
        priority: String = r#"{{ if eq .Status "firing" }}2{{ else }}0{{ end }}"#,
        retry: GoDuration = GoDuration(Duration::from_secs(60)),
        expire: GoDuration = GoDuration(Duration::from_secs(60 * 60)),
        ttl: GoDuration,
        html: bool,
        monospace: bool,
    }
}

impl Check for Pushover {
    fn check(&mut self) -> Result<(), String> {
        check_one("user_key", !self.user_key.is_empty(), &self.user_key_file)?;
        check_one("token", !self.token.is_empty(), &self.token_file)?;
        reject(self.html && self.monospace, "at most one of monospace & html must be configured")
    }
}

impl Inherit for Pushover {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}
