//! Scalar configuration values: durations, sizes, secrets, URLs and enums.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use pharos_model::{byte_size, duration, redact};
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};
use url::Url;

use super::block::zero_is_default;
use super::error::{Invalid, MASK};

zero_is_default! { PromDuration, ByteSize, Secret, AnyUrl }

/// A duration in Prometheus' syntax (`1m30s`), stored in milliseconds. Zero if the key is absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PromDuration(pub i64);

impl PromDuration {
    pub const fn from_secs(secs: i64) -> Self {
        Self(secs * 1000)
    }

    pub fn as_std(self) -> Duration {
        Duration::from_millis(self.0.max(0) as u64)
    }
}

impl fmt::Display for PromDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&duration::format_ms(self.0))
    }
}

impl<'de> Deserialize<'de> for PromDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        duration::parse_ms(&String::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}

impl Serialize for PromDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A number of bytes: `512B`, `10MB`, `1MiB512KiB`. Units are powers of 1024 with or without the `i`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&byte_size::format(i64::try_from(self.0).unwrap_or(i64::MAX)))
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = byte_size::parse(&text).map_err(D::Error::custom)?;
        u64::try_from(bytes).map(Self).map_err(|_| D::Error::custom(format!("size {text} is negative")))
    }
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A string that is never printed: `Debug`, `Display` and `Serialize` show `<secret>`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the unmasked secret. Call this only where the secret is actually used.
    pub fn expose(&self) -> &str {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "" } else { MASK })
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The deserializer's error is discarded because it may quote the secret.
        String::deserialize(deserializer).map(Self).map_err(|_| D::Error::custom("a secret has to be a string"))
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A URL that is validated when it is parsed. `Display` and `Debug` mask its password and its parameters.
/// `Serialize` writes [`Self::as_configured`].
#[derive(Clone, PartialEq, Eq)]
pub struct RedactedUrl {
    url: Url,
    shown: String,
}

impl RedactedUrl {
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        // The error does not quote the URL, because it may contain a password.
        let url = Url::parse(text).map_err(|e| Invalid::new(format!("parse URL: {e}")))?;
        Ok(Self { url, shown: without_password(text) })
    }

    /// Returns the URL, including the password.
    pub fn expose(&self) -> &Url {
        &self.url
    }

    /// Returns the URL as it was written, with only the password masked. This is what Prometheus puts into labels and
    /// into the configuration that it shows. It must not be used for a log, an error or a status.
    pub fn as_configured(&self) -> &str {
        &self.shown
    }

    /// Makes the serialized URL as discreet as the printed one.
    pub(crate) fn mask_parameters(&mut self) {
        self.shown = self.to_string();
    }
}

impl From<Url> for RedactedUrl {
    fn from(url: Url) -> Self {
        let shown = without_password(url.as_str());
        Self { url, shown }
    }
}

impl fmt::Display for RedactedUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `shown` hides whether the password is empty, in which case the user is the credential.
        let has_only_user = self.url.password().is_none() && !self.url.username().is_empty();
        f.write_str(&redact::url(if has_only_user { self.url.as_str() } else { &self.shown }))
    }
}

impl fmt::Debug for RedactedUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the URL with its password replaced by `xxxxx`, as Go prints it.
pub fn without_password(url: &str) -> String {
    let Some(start) = url.find("://").map(|at| at + 3) else { return url.to_owned() };
    let end = url[start..].find(['/', '?', '#']).map_or(url.len(), |at| start + at);
    let credentials = url[start..end].rsplit_once('@').and_then(|(credentials, _)| credentials.split_once(':'));
    let Some((user, password)) = credentials else { return url.to_owned() };
    let at = start + user.len() + 1;
    format!("{}xxxxx{}", &url[..at], &url[at + password.len()..])
}

/// Any string that Go accepts as a URL, including an empty one or one without a scheme. Prometheus loads such URLs and
/// fails only when it uses them. It is printed and serialized like a [`RedactedUrl`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AnyUrl(pub(crate) String);

impl AnyUrl {
    /// Returns the URL string, including the password.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for AnyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact::url(&self.0))
    }
}

impl fmt::Debug for AnyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl<'de> Deserialize<'de> for AnyUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        check_url(&text).map_err(|problem| D::Error::custom(format!("parse URL: {problem}")))?;
        Ok(Self(text))
    }
}

impl Serialize for AnyUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&without_password(&self.0))
    }
}

/// Checks that Go would accept the string as a URL, and returns the reason if not.
pub fn check_url(text: &str) -> Result<(), &'static str> {
    if text.contains(|c: char| c.is_ascii_control()) {
        return Err("invalid control character in URL");
    }
    if text.starts_with(':') {
        return Err("missing protocol scheme");
    }
    if text.contains("://") {
        return Url::parse(text).map(drop).map_err(|_| "invalid scheme, host or port");
    }

    let first = text.split(['/', '?', '#']).next().unwrap_or_default();
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    match first.split_once(':') {
        Some((scheme, _)) if !is_scheme(scheme) => Err("first path segment in URL cannot contain colon"),
        _ => Ok(()),
    }
}

impl<'de> Deserialize<'de> for RedactedUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl Serialize for RedactedUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_configured())
    }
}

/// Defines an enum of names, with its string form, deserialization and serialization. `$bad` builds the error message
/// for an unknown name, and `$fold` normalizes a name before the lookup.
macro_rules! names {
    (
        $(#[$meta:meta])*
        pub enum $name:ident { $( $(#[$vmeta:meta])* $variant:ident = $text:literal, )* }
        bad = $bad:expr;
        $(fold = $fold:expr;)?
    ) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $( $(#[$vmeta])* $variant, )* }

        impl $name {
            pub fn as_str(self) -> &'static str {
                match self { $( Self::$variant => $text, )* }
            }

            pub fn named(text: &str) -> Option<Self> {
                $(let text: String = ($fold)(text); let text = text.as_str();)?
                match text {
                    $( $text => Some(Self::$variant), )*
                    _ => None,
                }
            }
        }

        impl ::std::fmt::Display for $name {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.write_str(self.as_str())
            }
        }

        /// No variant is the zero value, and an empty name is invalid.
        impl $crate::block::IsZero for $name {
            fn is_zero(&self) -> bool {
                false
            }

            fn zero() -> Result<Self, $crate::error::Invalid> {
                Err($crate::error::Invalid::new(($bad)("")))
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                Self::named(&text).ok_or_else(|| <D::Error as ::serde::de::Error>::custom(($bad)(text.as_str())))
            }
        }

        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }
    };
}

pub(crate) use names;

/// Resolves a relative path against `dir`, the directory of the configuration file. Empty and absolute paths are
/// unchanged.
pub fn join_dir(dir: &Path, path: &mut String) {
    if !path.is_empty() && !Path::new(path.as_str()).is_absolute() {
        *path = dir.join(&*path).to_string_lossy().into_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_passwords_of_urls_are_not_printed() {
        let secret = Secret::new("hunter2");
        let url = RedactedUrl::parse("http://user:hunter2@proxy:3128/?p=hunter2").unwrap();
        let shown = format!("{secret} {secret:?} {} {url} {url:?}", serde_json::to_string(&secret).unwrap());
        assert!(!shown.contains("hunter2"), "{shown}");
        assert_eq!(url.to_string(), "http://user:xxxxx@proxy:3128/?p=xxxxx");
    }

    #[test]
    fn urls_are_serialized_as_they_were_written() {
        for text in ["http://host", "http://Host:80/a%2fb?x=@", "http://user@host/a:b@c"] {
            assert_eq!(serde_json::to_value(RedactedUrl::parse(text).unwrap()).unwrap(), text);
        }
    }

    #[test]
    fn urls_are_validated_as_in_go() {
        for (text, is_url) in [
            ("", true),
            ("host/path", true),
            ("localhost:9090", true),
            ("http://host", true),
            ("10.0.0.1:80/x", false),
            (":80", false),
            ("http://host:port", false),
            ("a\nb", false),
        ] {
            assert_eq!(check_url(text).is_ok(), is_url, "{text}");
        }
    }
}
