//! Masks the credentials in URLs, for logs, errors and statuses.
//!
//! A parameter of any name can be a credential, such as InfluxDB's `p` or Azure's `sig`, so only the values of known
//! parameters are shown. Paths are not masked: a URL with a secret path needs a type that prints nothing.

use std::borrow::Cow;

const MASK: &str = "xxxxx";
/// The parameters that say what a request was for.
const SHOWN_PARAMETERS: [&str; 6] = ["api-version", "db", "fieldSelector", "labelSelector", "module", "target"];

/// Masks the credentials of every URL in a message.
pub fn urls_in(text: &str) -> Cow<'_, str> {
    if !text.contains("://") {
        return Cow::Borrowed(text);
    }
    let mut masked = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find("://") {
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
    let text = text.split("://").map(without_user_secret).collect::<Vec<_>>().join("://");
    let Some((base, query)) = text.split_once('?') else { return text };
    format!("{base}?{}", query.split('&').map(parameter).collect::<Vec<_>>().join("&"))
}

/// Masks the password in what follows a scheme. A user without a password is masked too, because it is often a token.
fn without_user_secret(address: &str) -> String {
    let authority = address.split(['/', '?', '#']).next().unwrap_or_default();
    // A password with an unescaped delimiter ends the authority early, and its start then looks like an invalid port.
    let is_cut =
        authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_err() && !port.ends_with(']'));
    let Some(at) = authority.rfind('@').or_else(|| address.rfind('@').filter(|_| is_cut)) else {
        return address.to_owned();
    };
    match address[..at].split_once(':') {
        Some((user, password)) if !password.is_empty() => format!("{user}:{MASK}{}", &address[at..]),
        _ => format!("{MASK}{}", &address[at..]),
    }
}

fn parameter(pair: &str) -> String {
    // The target of an exporter can be a URL with credentials of its own.
    let is_plain = |value: &str| !["@", "%40", "?", "%3F", "%3f", ";"].iter().any(|mark| value.contains(mark));
    match pair.split_once('=') {
        Some((name, value)) if SHOWN_PARAMETERS.contains(&name) && is_plain(value) => pair.to_owned(),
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
            ("[http://a,http://S:@b]", "[http://a,http://xxxxx@b]"),
            ("(http://h/?target=u%3AS%40db&module=m)", "(http://h/?target=xxxxx&module=m)"),
        ] {
            assert_eq!(urls_in(text), masked);
            assert_eq!(urls_in(masked), masked);
        }
        for text in ["why? a=b", "://", "http://[::1]/a@b", "file:///a@b", "http://h:80/a:b@c?", "ü://ü"] {
            assert_eq!(urls_in(text), text);
        }
        assert_eq!(url("u:S@host/write?p=S S"), "u:xxxxx@host/write?p=xxxxx");
    }
}
