//! Construction of the sender for each kind of integration.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::attempt::MeteredSender;
use super::context::SenderContext;
use super::service::Service;
use super::{Sender, SenderOptions, email, http, sns, wechat};
use crate::config::{Config, GoDuration, Integration};
use crate::template::Templates;

/// The senders of each receiver, in the order of its integrations.
pub type Senders = BTreeMap<String, Vec<Arc<dyn Sender>>>;

/// Creates the senders of all receivers.
pub fn senders(config: &Config, templates: &Arc<Templates>, options: &SenderOptions) -> Result<Senders, String> {
    let mut senders = Senders::new();
    let mut clients = http::Clients::default();
    for receiver in &config.receivers {
        let sender = |integration| sender_with(integration, templates, options, &mut clients);
        let of_receiver: Result<_, _> = receiver.integrations.iter().map(sender).collect();
        let of_receiver = of_receiver.map_err(|reason| format!("receiver {}: {reason}", receiver.name))?;
        senders.insert(receiver.name.clone(), of_receiver);
    }
    Ok(senders)
}

/// Creates the sender for an integration. Fails if a certificate cannot be read or a proxy is unusable. Secret files
/// are read later, on each attempt.
pub fn sender(
    integration: &Integration,
    templates: &Arc<Templates>,
    options: &SenderOptions,
) -> Result<Arc<dyn Sender>, String> {
    sender_with(integration, templates, options, &mut http::Clients::default())
}

fn sender_with<'a>(
    integration: &'a Integration,
    templates: &Arc<Templates>,
    options: &SenderOptions,
    clients: &mut http::Clients<'a>,
) -> Result<Arc<dyn Sender>, String> {
    let context = SenderContext::new(integration.kind(), templates, options);
    let sender: Box<dyn Sender> = match service(integration, options) {
        Ok((service, timeout)) => {
            let client = clients.get(integration.http(), options)?;
            Box::new(http::HttpSender::new(service, client, timeout, context.clone()))
        }
        Err(mail) => email::sender(mail, context.clone())?,
    };
    Ok(Arc::new(MeteredSender::new(sender, context)))
}

/// Returns an integration's HTTP service and its timeout, which is zero if it has none. Email is the only kind without
/// a service, and its configuration is returned as the error.
pub(super) fn service<'a>(
    integration: &'a Integration,
    options: &SenderOptions,
) -> Result<(Box<dyn Service>, GoDuration), &'a crate::config::Email> {
    let untimed = GoDuration::default();
    Ok(match integration {
        Integration::Webhook(config) => (config.clone(), config.timeout),
        Integration::Email(config) => return Err(config),
        Integration::Pagerduty(config) => (config.clone(), config.timeout),
        Integration::Opsgenie(config) => (config.clone(), untimed),
        Integration::Wechat(config) => (Box::new(wechat::WechatClient::new(config)), untimed),
        Integration::Slack(config) => (config.clone(), config.timeout),
        Integration::Victorops(config) => (config.clone(), untimed),
        Integration::Pushover(config) => (config.clone(), untimed),
        Integration::Sns(config) => (Box::new(sns::Publisher::new(config, options)), untimed),
        Integration::Telegram(config) => (config.clone(), config.timeout),
        Integration::Discord(config) => (config.clone(), untimed),
        Integration::Webex(config) => (config.clone(), untimed),
        Integration::Msteams(config) => (config.clone(), untimed),
        Integration::MsteamsV2(config) => (config.clone(), untimed),
        Integration::Jira(config) => (config.clone(), untimed),
        Integration::Rocketchat(config) => (config.clone(), untimed),
        Integration::Mattermost(config) => (config.clone(), untimed),
        Integration::Incidentio(config) => (config.clone(), config.timeout),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::config::KINDS;
    use crate::send::testing::{integration, test_context};

    #[test]
    fn every_kind_has_a_sender() {
        let url = "'http://a/'";
        let keys = |kind: &str| match kind {
            "webhook" => format!("url: {url}"),
            "email" => "to: a@b, from: c@d, smarthost: 'e:25'".to_owned(),
            "pagerduty" => "routing_key: k".to_owned(),
            "opsgenie" => "api_key: k".to_owned(),
            "wechat" => "api_secret: s, corp_id: c".to_owned(),
            "slack" => format!("api_url: {url}"),
            "victorops" => "api_key: k, routing_key: r".to_owned(),
            "pushover" => "user_key: u, token: t".to_owned(),
            "sns" => "topic_arn: 'arn:aws:sns:us-east-2:1:t', sigv4: {region: us-east-2}".to_owned(),
            "telegram" => "bot_token: t, chat_id: 1".to_owned(),
            "webex" => "room_id: r, http_config: {authorization: {credentials: c}}".to_owned(),
            "jira" => format!("api_url: {url}, project: p, issue_type: t"),
            "rocketchat" => "token: t, token_id: i".to_owned(),
            "incidentio" => format!("url: {url}, alert_source_token: t"),
            _ => format!("webhook_url: {url}"),
        };
        for kind in KINDS {
            let receiver = format!("{kind}_configs: [{{{}}}]", keys(kind));
            assert_eq!(integration(&receiver).kind(), *kind);
            assert!(test_context().sender(&receiver).is_ok(), "{kind}");
        }
    }

    #[test]
    fn telegram_has_its_own_timeout() {
        let telegram = integration("telegram_configs: [{bot_token: t, chat_id: 1, timeout: 5s}]");
        let (_, timeout) = super::service(&telegram, &test_context().options).unwrap();
        assert_eq!(timeout.0, Duration::from_secs(5));
    }
}
