//! The fields of receivers.

use serde_json::Value;

use crate::client::{CLIENT, TLS};
use crate::fields::Rule::*;
use crate::fields::{Fields, Rule, is_reference, items};

pub(super) const RECEIVER: &Fields = &[
    ("name", Scoped),
    (
        "discordConfigs",
        Nested(&[HTTP, ("apiURL=webhook_url", Secret), ("title message content username avatarURL", Plain)]),
    ),
    ("emailConfigs", Nested(EMAIL)),
    (
        "msteamsConfigs msteamsv2Configs",
        Nested(&[HTTP, ("webhookUrl webhookURL", Secret), ("title summary text", Plain)]),
    ),
    ("opsgenieConfigs", Nested(OPSGENIE)),
    ("pagerdutyConfigs", Nested(PAGERDUTY)),
    ("pushoverConfigs", Nested(PUSHOVER)),
    ("rocketchatConfigs", Nested(ROCKETCHAT)),
    ("slackConfigs", Nested(SLACK)),
    ("snsConfigs", Nested(SNS)),
    ("telegramConfigs", Nested(TELEGRAM)),
    ("victoropsConfigs", Nested(VICTOROPS)),
    ("webexConfigs", Nested(&[HTTP, ("apiURL message roomID", Plain)])),
    ("webhookConfigs", Nested(&[HTTP, ("url maxAlerts timeout payload", Plain), ("urlSecret=url", Secret)])),
    ("wechatConfigs", Nested(WECHAT)),
];

const HTTP: (&str, Rule) = ("", Include(&[("sendResolved", Plain), ("httpConfig", Nested(CLIENT))]));
const SHORT_FIELDS: (&str, Rule) = ("fields", Nested(&[("title value short", Plain)]));

const EMAIL: &Fields = &[
    ("sendResolved to from hello smarthost authUsername authIdentity requireTLS forceImplicitTLS", Plain),
    ("html text", Verbatim),
    ("authPassword authSecret", Secret),
    ("headers", Mapped(pairs)),
    ("tlsConfig", Nested(TLS)),
    ("threading", Nested(&[("enabled", Or(|| true.into())), ("threadByDate", Lowercase)])),
];
const OPSGENIE: &Fields = &[
    HTTP,
    ("apiURL message description source tags note priority actions entity updateAlerts", Plain),
    ("apiKey", Secret),
    ("details", Mapped(pairs)),
    ("responders", Nested(&[("id name username type", Plain)])),
];
const PAGERDUTY: &Fields = &[
    HTTP,
    ("url class client clientURL component description group severity source timeout", Plain),
    ("routingKey serviceKey", Secret),
    ("details", Mapped(pairs)),
    ("pagerDutyImageConfigs=images", Nested(&[("src alt href", Plain)])),
    ("pagerDutyLinkConfigs=links", Nested(&[("href alt=text", Plain)])),
];
const PUSHOVER: &Fields = &[
    HTTP,
    ("title message url urlTitle device sound priority retry expire ttl html monospace", Plain),
    ("userKey token", Secret),
    ("userKeyFile", When(|receiver| !is_reference(&receiver["userKey"]), &Privileged(&Plain))),
    ("tokenFile", When(|receiver| !is_reference(&receiver["token"]), &Privileged(&Plain))),
];
const ROCKETCHAT: &Fields = &[
    HTTP,
    SHORT_FIELDS,
    ("apiURL channel color emoji iconURL imageURL thumbURL title titleLink text shortFields linkNames", Plain),
    ("token tokenID", Secret),
    ("actions", Nested(&[("text url msg", Plain)])),
];
const SLACK: &Fields = &[
    HTTP,
    SHORT_FIELDS,
    ("channel username color title titleLink pretext text messageText footer fallback callbackId mrkdwnIn", Plain),
    ("iconEmoji iconURL imageURL thumbURL shortFields linkNames updateMessage timeout", Plain),
    ("apiURL", Secret),
    ("actions", Nested(SLACK_ACTION)),
];
const SLACK_ACTION: &Fields =
    &[("type text url style name value", Plain), ("confirm", Nested(&[("text title okText dismissText", Plain)]))];
const SNS: &Fields = &[
    HTTP,
    ("apiURL topicARN targetARN phoneNumber subject message attributes useAWSHTTPClient=use_aws_http_client", Plain),
    ("sigv4", Nested(SIGV4)),
];
const SIGV4: &Fields = &[
    ("region externalId useFIPSSTSEndpoint=use_fips_sts_endpoint", Plain),
    ("accessKey secretKey", Secret),
    ("profile roleArn", Privileged(&Plain)),
];
const TELEGRAM: &Fields = &[
    HTTP,
    ("apiURL chatID messageThreadID message disableNotifications parseMode", Plain),
    ("botToken", Secret),
    ("botTokenFile", Privileged(&Plain)),
];
const VICTOROPS: &Fields = &[
    HTTP,
    ("apiUrl routingKey messageType entityDisplayName stateMessage monitoringTool", Plain),
    ("apiKey", Secret),
    ("customFields", Mapped(pairs)),
];
const WECHAT: &Fields =
    &[HTTP, ("apiURL corpID agentID toUser toParty toTag message messageType", Plain), ("apiSecret", Secret)];

/// Converts a list of `{key, value}` to a map.
fn pairs(list: &Value) -> Value {
    items(list).map(|pair| (pair["key"].as_str().unwrap_or_default(), pair["value"].clone())).collect()
}
