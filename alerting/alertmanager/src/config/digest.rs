//! Digests with which nodes compare their settings without exchanging them.
//!
//! A digest covers the settings as they are written, so it depends neither on the directory of the file nor on the
//! defaults of a release. It includes tokens and secret URLs, which often are all that tells two destinations apart. It
//! leaves out passwords, because one that a person has chosen could be guessed from a digest.

use std::collections::BTreeMap;

use pharos_yaml::decode::{Dialect, UnknownKeys, decode, section};
use ring::digest::{SHA256, digest};

use super::{Receiver, Value};

/// The endings of the keys that hold passwords.
const PASSWORD_KEYS: [&str; 2] = ["password", "auth_secret"];

section! {
    struct ReceiverSections as "config.plain" {
        "global" global: Value,
        "receivers" receivers: Vec<Value>,
    }
}

/// Returns a digest for each of the `receivers` that were parsed from `text`, by name. It also covers the `global`
/// section, from which they inherit.
pub(super) fn of_receivers(text: &str, receivers: &[Receiver]) -> Result<BTreeMap<String, u64>, String> {
    let (written, _): (ReceiverSections, bool) = decode(text, Dialect::V2, UnknownKeys::Ignored)?;
    let global = of_value(&written.global);
    let digests = written.receivers.iter().map(|receiver| of_parts(b'r', [global, of_value(receiver)]));
    Ok(receivers.iter().map(|receiver| receiver.name.clone()).zip(digests).collect())
}

/// Returns the digest of a whole configuration, or `None` if it is not valid YAML.
pub fn file_digest(text: &str) -> Option<u64> {
    let (written, _): (Value, bool) = decode(text, Dialect::V2, UnknownKeys::Ignored).ok()?;
    Some(of_value(&written))
}

/// The result must be the same in all releases, or nodes send duplicates during an upgrade.
fn of_value(value: &Value) -> u64 {
    match value {
        Value::Null => of_text(""),
        Value::Bool(value) => of_text(&value.to_string()),
        Value::Int(value) => of_text(&value.to_string()),
        Value::Uint(value) => of_text(&value.to_string()),
        Value::Float(value) => of_text(&value.to_string()),
        Value::Text(text) => of_text(&without_password(text)),
        Value::List(items) => of_parts(b'l', items.iter().map(of_value)),
        Value::Map(entries) => {
            let kept = entries.iter().filter(|(key, _)| !PASSWORD_KEYS.iter().any(|ending| key.ends_with(*ending)));
            let sorted: BTreeMap<&str, u64> = kept.map(|(key, value)| (key.as_str(), of_value(value))).collect();
            of_parts(b'm', sorted.into_iter().flat_map(|(key, value)| [of_text(key), value]))
        }
    }
}

/// Removes the password from a URL, and leaves any other text as it is.
fn without_password(text: &str) -> String {
    let stripped = || {
        let (scheme, rest) = text.split_once("://")?;
        let authority = rest.split(['/', '?', '#']).next()?;
        let (credentials, _) = authority.rsplit_once('@')?;
        let (user, _) = credentials.split_once(':')?;
        Some(format!("{scheme}://{user}{}", &rest[credentials.len()..]))
    };
    stripped().unwrap_or_else(|| text.to_owned())
}

fn of_text(text: &str) -> u64 {
    hash(b't', text.bytes())
}

fn of_parts(kind: u8, parts: impl IntoIterator<Item = u64>) -> u64 {
    hash(kind, parts.into_iter().flat_map(u64::to_be_bytes))
}

fn hash(kind: u8, content: impl Iterator<Item = u8>) -> u64 {
    let bytes: Vec<u8> = std::iter::once(kind).chain(content).collect();
    let sum = digest(&SHA256, &bytes);
    u64::from_be_bytes(*sum.as_ref().first_chunk::<8>().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::file_digest;
    use crate::config::Config;
    use crate::matcher::Grammar;

    const FILE: &str = "
global: {slack_api_url: 'http://slack/one'}
route: {receiver: team}
receivers:
- name: team
  webhook_configs:
  - url: 'http://ann:first@hook/one'
    http_config: {basic_auth: {username: ann, password: first}, tls_config: {ca_file: ca}}
- {name: other, pagerduty_configs: [{routing_key: one}]}
";

    fn of_team(text: &str, dir: &str) -> u64 {
        Config::parse(text, Path::new(dir), Grammar::Either).unwrap().receiver_digests["team"]
    }

    #[test]
    fn a_digest_covers_the_secrets_of_its_receiver_but_no_password() {
        for (old, new, is_same) in [
            ("hook/one", "hook/two", false),
            ("slack/one", "slack/two", false),
            ("username: ann", "username: bob", false),
            ("ann:first@", "bob:first@", false),
            ("ann:first@", "ann:second@", true),
            ("password: first", "password: second", true),
            ("username: ann, password: first", "password: first, username: 'ann'", true),
            ("routing_key: one", "routing_key: two", true),
            ("{receiver: team}", "{receiver: other}", true),
        ] {
            assert_eq!(of_team(&FILE.replace(old, new), "") == of_team(FILE, ""), is_same, "{new}");
        }
    }

    #[test]
    fn the_digest_of_a_file_covers_routes_and_secrets_but_no_comment_or_password() {
        for (old, new, is_same) in [
            ("{receiver: team}", "{receiver: other}", false),
            ("routing_key: one", "routing_key: two", false),
            ("first", "second", true),
            ("receivers:", "# A comment.\nreceivers:", true),
        ] {
            assert_eq!(file_digest(&FILE.replace(old, new)) == file_digest(FILE), is_same, "{new}");
        }
    }

    #[test]
    fn a_digest_is_the_same_in_every_directory_and_release() {
        assert_eq!([of_team(FILE, "/a"), of_team(FILE, "/b")], [0xb0dd_9867_3716_0eac; 2]);
    }
}
