use super::prelude::*;

block! {
    /// An entry of `webhook_configs`, which POSTs JSON to a URL.
    pub struct Webhook as "webhook.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        url: TemplateUrl,
        url_file: String,
        /// Maximum number of alerts in a notification, or 0 for no limit. Further alerts are omitted.
        max_alerts [always]: u64,
        /// The timeout of one attempt, or 0 for none.
        timeout [always]: GoDuration,
        /// A custom payload that replaces the default one.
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
