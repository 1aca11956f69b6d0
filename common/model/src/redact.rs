//! Masks the credentials in URLs, for logs, errors and statuses.
//!
//! A parameter of any name can be a credential, such as InfluxDB's `p` or Azure's `sig`, so only the values of known
//! parameters are shown. Paths are not masked: a URL with a secret path needs a type that prints nothing.

use std::borrow::Cow;

const MASK: &str = "xxxxx";
/// The parameters that say what a request was for.
const SHOWN_PARAMETERS: [&str; 6] = ["api-version", "db", "fieldSelector", "labelSelector", "module", "target"];
/// The schemes of object stores. A bucket has no port, so a colon can only begin a password.
const BUCKET_SCHEMES: [&str; 9] = ["abfs", "abfss", "adl", "az", "azure", "gcs", "gs", "s3", "s3a"];

/// Masks the credentials of every URL in a message.
pub fn urls_in(text: &str) -> Cow<'_, str> {
    if !text.contains("://") {
        return Cow::Borrowed(text);
    }
    let mut masked = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(separator) = rest.find("://") {
        let start = rest[..separator].trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len();
        let word = rest[start..].split(|c: char| c.is_whitespace() || c == '"').next().unwrap_or_default();
        // The punctuation after a URL belongs to the sentence.
        let found = word.trim_end_matches([':', ';', ',', '.', ')', ']', '}', '\'', '`', '\\']);
        masked.push_str(&rest[..start]);
        masked.push_str(&url(found));
        rest = &rest[start + found.len()..];
    }
    Cow::Owned(masked + rest)
}

/// Masks the credentials of one URL, which may be invalid or lack its scheme.
pub fn url(text: &str) -> String {
    let schemes = std::iter::once("").chain(text.split("://"));
    let parts = schemes.zip(text.split("://")).map(|(scheme, address)| without_user_secret(scheme, address));
    let text = parts.collect::<Vec<String>>().join("://");
    let Some((base, query)) = text.split_once('?') else { return text };
    format!("{base}?{}", query.split('&').map(parameter).collect::<Vec<_>>().join("&"))
}

/// Masks the password in what follows a scheme. A user without a password is masked too, because it is often a token.
fn without_user_secret(scheme: &str, address: &str) -> String {
    let Some(at) = user_info_end(scheme, address) else { return address.to_owned() };
    match address[..at].split_once(':') {
        Some((user, password)) if !password.is_empty() => format!("{user}:{MASK}{}", &address[at..]),
        _ => format!("{MASK}{}", &address[at..]),
    }
}

/// Returns the position of the `@` before the host. A password can have unescaped delimiters, which end the authority
/// early. In doubt, a part of the path is taken for the password.
fn user_info_end(scheme: &str, address: &str) -> Option<usize> {
    let authority = address.split(['/', '?', '#']).next().unwrap_or_default();
    // If the question mark were masked too, the parameters after it would not be.
    let before_query = address.split('?').next().unwrap_or_default().rfind('@');
    if let Some(at) = authority.rfind('@') {
        return if authority[..at].trim_end_matches(':').contains(':') { before_query } else { Some(at) };
    }
    let (_, port) = authority.rsplit_once(':')?;
    let is_bucket = BUCKET_SCHEMES.iter().any(|known| known.eq_ignore_ascii_case(scheme));
    let is_port = !is_bucket && (port.parse::<u16>().is_ok() || port.ends_with(']'));
    if is_port { None } else { before_query.or(address.rfind('@')) }
}

/// Returns whether the value of a URL parameter is known to be no credential.
pub fn is_shown_parameter(name: &str, value: &str) -> bool {
    // The target of an exporter can be a URL with credentials of its own.
    SHOWN_PARAMETERS.contains(&name) && !["@", "%40", "?", "%3F", "%3f", ";"].iter().any(|mark| value.contains(mark))
}

fn parameter(pair: &str) -> String {
    match pair.split_once('=') {
        Some((name, value)) if is_shown_parameter(name, value) => pair.to_owned(),
        Some((name, value)) if !value.trim_matches('=').is_empty() => format!("{name}={MASK}"),
        None if pair.is_empty() => String::new(),
        // A token can stand alone, with or without the padding of Base64.
        _ => MASK.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_masked_and_the_message_is_kept() {
        for (text, masked) in [
            ("Get \"http://u:S@h/a?p=S&db=x\": EOF", "Get \"http://u:xxxxx@h/a?p=xxxxx&db=x\": EOF"),
            ("http://S@h/?S==: refused", "http://xxxxx@h/?xxxxx: refused"),
            ("`s3://u:S/S?S@bucket`", "`s3://u:xxxxx@bucket`"),
            ("`s3://u:12/S@bucket`", "`s3://u:xxxxx@bucket`"),
            ("http://u:S@S/S@h", "http://u:xxxxx@h"),
            ("http://u:S/S@h/?to=a@b&p=S", "http://u:xxxxx@h/?to=xxxxx&p=xxxxx"),
            ("http://S@h/a:b@c", "http://xxxxx@h/a:b@c"),
            ("[http://a,http://S:@b]", "[http://a,http://xxxxx@b]"),
            ("(http://h/?target=u%3AS%40db&module=m)", "(http://h/?target=xxxxx&module=m)"),
        ] {
            assert_eq!(urls_in(text), masked);
            assert_eq!(urls_in(masked), masked);
        }
        for text in ["why? a=b", "://", "http://[::1]/a@b", "file:///a@b", "s3://b/@", "http://h:80/a:b@c?", "ü://ü"]
        {
            assert_eq!(urls_in(text), text);
        }
        assert_eq!(url("u:S@host/write?p=S S"), "u:xxxxx@host/write?p=xxxxx");
    }
}
