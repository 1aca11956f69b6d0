use pharos_model::labels::quote;

use super::prelude::*;

block! {
    pub struct Wechat as "config.plain" {
        send_resolved [always]: bool,
        http_config: Option<HttpClientConfig>,
        api_secret: Secret,
        api_secret_file: String,
        corp_id: String,
        message: String = r#"{{ template "wechat.default.message" . }}"#,
        api_url: Option<Url>,
        to_user: String = r#"{{ template "wechat.default.to_user" . }}"#,
        to_party: String = r#"{{ template "wechat.default.to_party" . }}"#,
        to_tag: String = r#"{{ template "wechat.default.to_tag" . }}"#,
        agent_id: String = r#"{{ template "wechat.default.agent_id" . }}"#,
        /// `text` or `markdown`.
        message_type: String,
    }
}

impl Check for Wechat {
    fn check(&mut self) -> Result<(), String> {
        inherit_text(&mut self.message_type, "text");
        if !matches!(&*self.message_type, "text" | "markdown") {
            let kind = quote(&self.message_type);
            return Err(format!("weChat message type {kind} does not match valid options ^(text|markdown)$"));
        }
        reject_both(!self.api_secret.is_empty(), &self.api_secret_file, "api_secret")
    }
}

impl Inherit for Wechat {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        inherit_url(&mut self.api_url, &global.wechat_api_url, "no global Wechat URL set")?;
        self.api_url = self.api_url.as_ref().map(Url::as_folder);
        let common = (&global.wechat_api_secret, &global.wechat_api_secret_file);
        inherit_pair((&mut self.api_secret, &mut self.api_secret_file), common);
        reject(
            self.api_secret.is_empty() && self.api_secret_file.is_empty(),
            "no global Wechat Api Secret set either inline or in a file",
        )?;
        inherit_text(&mut self.corp_id, &global.wechat_api_corp_id);
        reject(self.corp_id.is_empty(), "no global Wechat CorpID set")
    }
}
