use super::prelude::*;

block! {
    /// POSTs JSON to an address.
    pub struct Webhook as "webhook.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        url: TemplateUrl,
        url_file: String,
        /// Further alerts are left out. 0: no limit.
        max_alerts [always]: u64,
        /// Of one attempt. 0: no limit.
        timeout [always]: GoDuration,
        /// Sent instead of the usual data.
        payload: Option<Value>,
    }
}

impl Check for Webhook {
    fn check(&mut self) -> Result<(), String> {
        check_one("url", !self.url.is_empty(), &self.url_file)
    }
}

impl Inherit for Webhook {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}
