//! The request and response types of the Alertmanager's API v2. Fields are declared in the order in which
//! `amtool -o json` prints them.

use std::collections::BTreeMap;
use std::fmt;

use chrono::{DateTime, FixedOffset, SecondsFormat};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

pub(super) type Labels = BTreeMap<String, String>;

/// A time, formatted as RFC 3339 with milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time(pub DateTime<FixedOffset>);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_rfc3339_opts(SecondsFormat::Millis, true))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        DateTime::parse_from_rfc3339(&text).map(Self).map_err(|error| de::Error::custom(format!("{text}: {error}")))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Alert {
    pub annotations: Labels,
    pub ends_at: Time,
    pub fingerprint: String,
    pub receivers: Vec<Receiver>,
    pub starts_at: Time,
    pub status: AlertStatus,
    pub updated_at: Time,
    #[serde(rename = "generatorURL", default, skip_serializing_if = "String::is_empty")]
    pub generator_url: String,
    pub labels: Labels,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Receiver {
    pub name: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AlertStatus {
    pub inhibited_by: Vec<String>,
    /// Servers older than 0.28 do not report this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub muted_by: Option<Vec<String>>,
    pub silenced_by: Vec<String>,
    pub state: String,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PostableAlert {
    #[serde(skip_serializing_if = "Labels::is_empty")]
    pub annotations: Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_at: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starts_at: Option<Time>,
    #[serde(rename = "generatorURL", skip_serializing_if = "String::is_empty")]
    pub generator_url: String,
    pub labels: Labels,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Silence {
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub annotations: Labels,
    pub comment: String,
    pub created_by: String,
    pub ends_at: Time,
    pub matchers: Vec<Matcher>,
    pub starts_at: Time,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Matcher {
    /// Servers older than 0.22 omit this field, because they have no negative matchers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_equal: Option<bool>,
    pub is_regex: bool,
    pub name: String,
    pub value: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KnownSilence {
    pub id: String,
    pub status: SilenceStatus,
    pub updated_at: Time,
    #[serde(flatten)]
    pub silence: Silence,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SilenceStatus {
    pub state: String,
}

/// A silence to post. An empty id creates a new silence.
#[derive(Clone, Debug, Serialize)]
pub(super) struct PostableSilence {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    #[serde(flatten)]
    pub silence: Silence,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status {
    pub cluster: ClusterStatus,
    pub config: ConfigStatus,
    pub uptime: Time,
    pub version_info: VersionInfo,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ClusterStatus {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(default)]
    pub peers: Vec<Peer>,
    pub status: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Peer {
    pub address: String,
    pub name: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ConfigStatus {
    pub original: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct VersionInfo {
    pub branch: String,
    pub build_date: String,
    pub build_user: String,
    pub go_version: String,
    pub revision: String,
    pub version: String,
}
