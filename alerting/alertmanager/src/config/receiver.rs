//! Receivers. A receiver has a name and any number of integrations, of which there are 18 kinds. Each kind's keys,
//! defaults and validation are in a submodule. The senders implement what the keys do.

mod prelude;

mod discord;
mod email;
mod incidentio;
mod jira;
mod mattermost;
mod msteams;
mod opsgenie;
mod pagerduty;
mod pushover;
mod rocketchat;
mod slack;
mod sns;
mod telegram;
mod victorops;
mod webex;
mod webhook;
mod wechat;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use pharos_config::block::Validate as _;
use pharos_model::labels::quote;
use pharos_yaml::{Node, Position};

use super::global::Global;
use super::http::HttpClientConfig;
use super::item::Item;
use super::print::{ToYamlValue, YamlValue};
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder, Entry, Located};

pub use discord::Discord;
pub use email::{Email, Threading};
pub use incidentio::Incidentio;
pub use jira::{Jira, JiraField, JiraTemplate};
pub use mattermost::{Mattermost, MattermostAttachment, MattermostField, MattermostPriority, MattermostProps};
pub use msteams::{Msteams, MsteamsV2};
pub use opsgenie::{Opsgenie, OpsgenieResponder};
pub use pagerduty::{Pagerduty, PagerdutyImage, PagerdutyLink};
pub use pushover::Pushover;
pub use rocketchat::{Rocketchat, RocketchatAction, RocketchatField};
pub use slack::{Slack, SlackAction, SlackConfirmation, SlackField};
pub use sns::Sns;
pub use telegram::Telegram;
pub use victorops::Victorops;
pub use webex::Webex;
pub use webhook::Webhook;
pub use wechat::Wechat;

/// A named destination of notifications.
#[derive(Clone, Debug, PartialEq)]
pub struct Receiver {
    pub name: String,
    /// Labels by which the API can filter receivers. They always include `name`.
    pub labels: BTreeMap<String, String>,
    /// The integrations, sorted by kind and then in file order. A receiver without integrations sends nothing.
    pub integrations: Vec<Integration>,
}

/// Fills in an integration's missing settings from `global`. Fails if a required setting is in neither.
pub(super) trait Inherit {
    fn inherit(&mut self, global: &Global) -> Result<(), String>;
}

/// Defines the kinds of integration, in the order in which a receiver's integrations are notified.
macro_rules! kinds {
    ($($kind:ident $name:literal $key:literal $($http:ident)?,)*) => {
        /// The configuration of one integration, with the defaults from `global` already applied.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Integration {
            $($kind(Box<$kind>),)*
        }

        /// The names of all kinds, as they appear in metrics.
        pub const KINDS: &[&str] = &[$($name),*];
        const KEYS: &[&str] = &[$($key),*];

        impl Integration {
            /// Returns the name of the kind, as it appears in metrics and logs.
            pub fn kind(&self) -> &'static str {
                match self { $(Self::$kind(_) => $name,)* }
            }

            fn key(&self) -> &'static str {
                match self { $(Self::$kind(_) => $key,)* }
            }

            /// Returns whether the integration is also notified of resolved alerts.
            pub fn send_resolved(&self) -> bool {
                match self { $(Self::$kind(config) => config.send_resolved,)* }
            }

            /// Returns the HTTP client configuration, or `None` for email.
            pub fn http(&self) -> Option<&HttpClientConfig> {
                match self { $(Self::$kind(_config) => None$(.or(_config.$http.as_ref()))?,)* }
            }

            fn http_mut(&mut self) -> Option<&mut HttpClientConfig> {
                match self { $(Self::$kind(_config) => None$(.or(_config.$http.as_mut()))?,)* }
            }

            fn inherit(&mut self, global: &Global) -> Result<(), String> {
                match self { $(Self::$kind(config) => config.inherit(global),)* }
            }

            fn to_yaml_value(&self) -> YamlValue {
                match self { $(Self::$kind(config) => config.to_yaml_value(),)* }
            }
        }

        /// Decodes the integrations under a key such as `webhook_configs`. Returns `None` for any other key.
        fn integrations(decoder: &mut Decoder, pair: &Entry<'_, '_>) -> Result<Option<Vec<Located<Integration>>>, Abort> {
            Ok(match &*pair.key {
                $($key => {
                    let items: Vec<Item<$kind>> = decoder.value_of(pair)?.unwrap_or_default();
                    let written = items.into_iter().map(|Item { value, position }| match value {
                        Some(config) => Ok(Located { value: Integration::$kind(Box::new(config)), position }),
                        None => Err(Abort(format!("line {}: missing {} config", position.0, $name))),
                    });
                    Some(written.collect::<Result<_, _>>()?)
                })*
                _ => None,
            })
        }
    };
}

kinds! {
    Webhook "webhook" "webhook_configs" http_config,
    Email "email" "email_configs",
    Pagerduty "pagerduty" "pagerduty_configs" http_config,
    Opsgenie "opsgenie" "opsgenie_configs" http_config,
    Wechat "wechat" "wechat_configs" http_config,
    Slack "slack" "slack_configs" http_config,
    Victorops "victorops" "victorops_configs" http_config,
    Pushover "pushover" "pushover_configs" http_config,
    Sns "sns" "sns_configs" http_config,
    Telegram "telegram" "telegram_configs" http_config,
    Discord "discord" "discord_configs" http_config,
    Webex "webex" "webex_configs" http_config,
    Msteams "msteams" "msteams_configs" http_config,
    MsteamsV2 "msteamsv2" "msteamsv2_configs" http_config,
    Jira "jira" "jira_configs" http_config,
    Rocketchat "rocketchat" "rocketchat_configs" http_config,
    Mattermost "mattermost" "mattermost_configs" http_config,
    Incidentio "incidentio" "incidentio_configs" http_config,
}

/// A receiver before the defaults from `global` are applied.
#[derive(Debug, Default)]
pub(super) struct RawReceiver {
    pub(super) name: String,
    pub(super) position: Position,
    labels: BTreeMap<String, String>,
    integrations: Vec<Located<Integration>>,
}

impl Decode for RawReceiver {
    fn type_name() -> Cow<'static, str> {
        "config.plain".into()
    }

    fn decode(decoder: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
        let Some(pairs) = decoder.pairs(node, &Self::type_name())? else { return Ok(None) };
        let mistakes = decoder.mistakes();
        let mut receiver = Self { position: node.position, ..Self::default() };
        for pair in &pairs {
            match &*pair.key {
                "name" => receiver.name = decoder.value_of(pair)?.unwrap_or_default(),
                "labels" => receiver.labels = decoder.value_of(pair)?.unwrap_or_default(),
                _ => match integrations(decoder, pair)? {
                    Some(list) => receiver.integrations.extend(list),
                    None => decoder.report_unknown(pair, &Self::type_name()),
                },
            }
        }
        if decoder.mistakes() == mistakes {
            receiver.check().map_err(|message| Abort::at(node, message))?;
        }
        Ok(Some(receiver))
    }
}

impl RawReceiver {
    fn check(&mut self) -> Result<(), String> {
        let name = &self.name;
        if name.is_empty() {
            return Err("missing name in receiver".to_owned());
        }
        match self.labels.insert("name".to_owned(), name.clone()) {
            Some(other) if other != *name => {
                let name = quote(name);
                let other = quote(&other);
                Err(format!("receiver label \"name\" must match receiver name {name}, got {other}"))
            }
            _ => Ok(()),
        }
    }

    /// Applies the defaults from `global` to the integrations, and resolves their paths against `dir`, the directory of
    /// the file.
    pub(super) fn complete(self, global: &Global, dir: &Path) -> Result<Receiver, (Position, String)> {
        let Self { name, labels, integrations, .. } = self;
        let mut complete = Vec::with_capacity(integrations.len());
        for Located { value: mut integration, position } in integrations {
            integration.inherit(global).map_err(|message| (position, message))?;
            if let Some(http) = integration.http_mut() {
                http.set_directory(dir);
            }
            complete.push(integration);
        }
        complete.sort_by_key(|integration| KEYS.iter().position(|key| *key == integration.key()));
        Ok(Receiver { name, labels, integrations: complete })
    }
}

impl ToYamlValue for Receiver {
    fn to_yaml_value(&self) -> YamlValue {
        let mut keys =
            vec![("name".to_owned(), self.name.to_yaml_value()), ("labels".to_owned(), self.labels.to_yaml_value())];
        for of_kind in self.integrations.chunk_by(|a, b| a.key() == b.key()) {
            keys.push((
                of_kind[0].key().to_owned(),
                YamlValue::List(of_kind.iter().map(Integration::to_yaml_value).collect()),
            ));
        }
        YamlValue::Map(keys)
    }

    fn is_zero(&self) -> bool {
        self.name.is_empty()
    }
}
