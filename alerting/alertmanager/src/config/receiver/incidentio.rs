use std::collections::BTreeMap;

use super::prelude::*;

block! {
    pub struct Incidentio as "incidentio.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        url: Option<Url>,
        url_file: String,
        alert_source_token: Secret,
        alert_source_token_file: String,
        /// Maximum number of alerts in a notification, or 0 for no limit. Further alerts are omitted.
        max_alerts [always]: u64,
        /// The timeout of one attempt, or 0 for none.
        timeout [always]: GoDuration,
        /// Templates for further values of the notification.
        metadata: BTreeMap<String, String>,
    }
}

impl Check for Incidentio {
    fn check(&mut self) -> Result<(), String> {
        check_one("url", self.url.is_some(), &self.url_file)?;
        let token = !self.alert_source_token.is_empty();
        reject_both(token, &self.alert_source_token_file, "alert_source_token")?;
        let has_token = token || !self.alert_source_token_file.is_empty();
        let has_authorization = self.http_config.as_ref().map(|http| http.authorization.is_some());
        reject(
            has_authorization == Some(true) && has_token,
            "cannot specify alert_source_token or alert_source_token_file when using http_config.authorization",
        )?;
        reject(
            has_authorization == Some(false) && !has_token,
            "at least one of alert_source_token, alert_source_token_file or http_config.authorization must be configured",
        )
    }
}

impl Inherit for Incidentio {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}
