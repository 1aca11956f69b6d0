use super::prelude::*;

block! {
    pub struct Webex as "config.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_url: Option<Url>,
        message: String = r#"{{ template "webex.default.message" . }}"#,
        room_id [always]: String,
    }
}

impl Check for Webex {
    fn check(&mut self) -> Result<(), String> {
        reject(self.room_id.is_empty(), "missing room_id on webex_config")?;
        let has_authorization = self.http_config.as_ref().is_some_and(|http| http.authorization.is_some());
        reject(!has_authorization, "missing webex_configs.http_config.authorization")
    }
}

impl Inherit for Webex {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_url(&mut self.api_url, &global.webex_api_url, "no global Webex URL set")
    }
}
