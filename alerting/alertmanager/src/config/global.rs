//! The `global` section, which provides defaults for receivers.

use std::time::Duration;

use pharos_config::Secret;

use super::block::{Check, block, reject};
use super::host_port::HostPort;
use super::http::{HttpClientConfig, TlsConfig};
use super::scalar::{SecretUrl, Url, known_url};

block! {
    pub struct Global as "config.plain" {
        /// An alert that was posted without an end is resolved if it is not posted again within this time.
        resolve_timeout [always]: Duration = Duration::from_secs(5 * 60),
        http_config: Option<HttpClientConfig> = HttpClientConfig::default(),
        jira_api_url: Option<Url>,
        smtp_from: String,
        smtp_hello: String = "localhost",
        smtp_smarthost: HostPort,
        smtp_auth_username: String,
        smtp_auth_password: Secret,
        smtp_auth_password_file: String,
        smtp_auth_secret: Secret,
        smtp_auth_secret_file: String,
        smtp_auth_identity: String,
        smtp_require_tls [always]: bool = true,
        smtp_tls_config: Option<TlsConfig> = TlsConfig::default(),
        smtp_force_implicit_tls: Option<bool>,
        slack_api_url: Option<SecretUrl>,
        slack_api_url_file: String,
        slack_app_token: Secret,
        slack_app_token_file: String,
        slack_app_url: Option<Url> = known_url("https://slack.com/api/chat.postMessage"),
        pagerduty_url: Option<Url> = known_url("https://events.pagerduty.com/v2/enqueue"),
        opsgenie_api_url: Option<Url> = known_url("https://api.opsgenie.com/"),
        opsgenie_api_key: Secret,
        opsgenie_api_key_file: String,
        wechat_api_url: Option<Url> = known_url("https://qyapi.weixin.qq.com/cgi-bin/"),
        wechat_api_secret: Secret,
        wechat_api_secret_file: String,
        wechat_api_corp_id: String,
        victorops_api_url: Option<Url> = known_url("https://alert.victorops.com/integrations/generic/20131114/alert/"),
        victorops_api_key: Secret,
        victorops_api_key_file: String,
        telegram_api_url: Option<Url> = known_url("https://api.telegram.org"),
        telegram_bot_token: Secret,
        telegram_bot_token_file: String,
        webex_api_url: Option<Url> = known_url("https://webexapis.com/v1/messages"),
        rocketchat_api_url: Option<Url> = known_url("https://open.rocket.chat/"),
        rocketchat_token: Option<Secret>,
        rocketchat_token_file: String,
        rocketchat_token_id: Option<Secret>,
        rocketchat_token_id_file: String,
        mattermost_webhook_url: Option<SecretUrl>,
        mattermost_webhook_url_file: String,
    }
}

impl Check for Global {
    fn check(&mut self) -> Result<(), String> {
        let given = |secret: &Secret| !secret.is_empty();
        let slack_url = self.slack_api_url.is_some();
        let slack_token = given(&self.slack_app_token);
        for (value, file, key) in [
            (slack_token, &self.slack_app_token_file, "slack_app_token"),
            (slack_url, &self.slack_api_url_file, "slack_api_url"),
            (given(&self.opsgenie_api_key), &self.opsgenie_api_key_file, "opsgenie_api_key"),
            (given(&self.victorops_api_key), &self.victorops_api_key_file, "victorops_api_key"),
            (given(&self.telegram_bot_token), &self.telegram_bot_token_file, "telegram_bot_token"),
            (given(&self.smtp_auth_password), &self.smtp_auth_password_file, "smtp_auth_password"),
            (self.rocketchat_token.is_some(), &self.rocketchat_token_file, "rocketchat_token"),
            (self.rocketchat_token_id.is_some(), &self.rocketchat_token_id_file, "rocketchat_token_id"),
            (given(&self.smtp_auth_secret), &self.smtp_auth_secret_file, "smtp_auth_secret"),
            (given(&self.wechat_api_secret), &self.wechat_api_secret_file, "wechat_api_secret"),
            (self.mattermost_webhook_url.is_some(), &self.mattermost_webhook_url_file, "mattermost_webhook_url"),
        ] {
            reject_both(value, file, key)?;
        }

        // Before `slack_app_token` existed, users put a token in each receiver and set this URL to Slack's API. That
        // combination stays valid.
        let is_app_url = match (&self.slack_api_url, &self.slack_app_url) {
            (Some(api), Some(app)) => api.is_masked() || api.expose() == app.as_str(),
            _ => false,
        };
        let has_token = slack_token || !self.slack_app_token_file.is_empty();
        reject(
            has_token && (slack_url || !self.slack_api_url_file.is_empty()) && !is_app_url,
            "at most one of slack_app_token/slack_app_token_file & slack_api_url/slack_api_url_file must be configured",
        )
    }
}

/// Fails if both `key` and `key_file` are set.
pub(super) fn reject_both(value: bool, file: &str, key: &str) -> Result<(), String> {
    if value && !file.is_empty() {
        return Err(format!("at most one of {key} & {key}_file must be configured"));
    }
    Ok(())
}
