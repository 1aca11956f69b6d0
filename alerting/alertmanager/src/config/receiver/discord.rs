use super::prelude::*;

block! {
    pub struct Discord as "discord.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        webhook_url: Option<SecretUrl>,
        webhook_url_file: String,
        content: String,
        title: String = r#"{{ template "discord.default.title" . }}"#,
        message: String = r#"{{ template "discord.default.message" . }}"#,
        username: String,
        avatar_url: String,
    }
}

impl Check for Discord {
    fn check(&mut self) -> Result<(), String> {
        check_one("webhook_url", self.webhook_url.is_some(), &self.webhook_url_file)
    }
}

impl Inherit for Discord {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}
