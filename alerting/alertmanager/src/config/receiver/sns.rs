use std::collections::BTreeMap;

use pharos_config::remote_auth::SigV4Config;

use super::prelude::*;

block! {
    /// An entry of `sns_configs`, for Amazon Simple Notification Service.
    pub struct Sns as "config.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_url: String,
        sigv4 [always]: SigV4Config,
        topic_arn: String,
        phone_number: String,
        target_arn: String,
        subject: String = r#"{{ template "sns.default.subject" . }}"#,
        message: String = r#"{{ template "sns.default.message" . }}"#,
        attributes: BTreeMap<String, String>,
        /// Accepted and ignored, because Pharos has only one HTTP client.
        use_aws_http_client: bool,
    }
}

impl Check for Sns {
    fn check(&mut self) -> Result<(), String> {
        let given = [&self.target_arn, &self.topic_arn, &self.phone_number].into_iter().filter(|arn| !arn.is_empty());
        // The Alertmanager also accepts all three together, and then uses the topic.
        let text = "must provide either a Target ARN, Topic ARN, or Phone Number for SNS config";
        reject(!matches!(given.count(), 1 | 3), text)
    }
}

impl Inherit for Sns {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        Ok(())
    }
}
