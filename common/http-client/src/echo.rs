//! Masks the credentials of a request in the text of its response, because servers and gateways repeat them in errors.
//!
//! Arbitrary parts of a secret are deliberately not masked. Someone who can make a server repeat their guesses could
//! otherwise find the secret one character at a time.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderName};
use pharos_config::Secret;
use pharos_config::error::MASK;
use pharos_model::redact;
use reqwest::{Response, Url};
use serde_json::Value;

/// Masking a shorter text would garble the error.
const SECRET_BYTES_MIN: usize = 4;
/// A shorter value, such as that of `dedup=false`, is masked only together with its name.
const PARAMETER_BYTES_MIN: usize = 6;
/// A word that begins with this many characters of a secret is taken for a shortened copy of it.
const PREFIX_CHARS_MIN: usize = 16;
/// The length of the longest entity that XML and HTML use for punctuation, such as `&equals;`.
const ENTITY_BYTES_MAX: usize = 8;
/// How much of a response is searched before it is shortened, so that the cut does not hide a secret from the search.
const SEARCHED_BYTES_MAX: usize = 64 << 10;
/// The parameters of lookups and listings, which Pharos writes itself.
const OWN_PARAMETERS: [&str; 4] = ["end=", "match%5B%5D=", "prefix=", "start="];
/// How the names of headers and fields with credentials end.
const CREDENTIAL_ENDINGS: [&str; 7] = ["assertion", "authorization", "cookie", "key", "password", "secret", "token"];

/// The credentials that a server has been sent.
#[derive(Clone, Debug, Default)]
pub struct SentSecrets {
    credentials: Vec<Secret>,
    /// The parameters of URLs. One of any name can be a credential.
    parameters: Vec<Secret>,
}

impl SentSecrets {
    /// Returns the secrets in the URL and the headers of the request, if an `HttpClient` sent it.
    pub fn from_response(response: &Response) -> Self {
        response.extensions().get::<Self>().cloned().unwrap_or_default()
    }

    /// Leaves the parameters of the URL visible, for a caller that has written all of them itself.
    pub fn without_parameters(self) -> Self {
        Self { parameters: Vec::new(), ..self }
    }

    pub fn add(&mut self, secret: &str) {
        insert(&mut self.credentials, secret);
    }

    pub fn add_all(&mut self, other: &Self) {
        other.credentials.iter().for_each(|secret| self.add(secret.expose()));
        other.parameters.iter().for_each(|secret| insert(&mut self.parameters, secret.expose()));
    }

    /// Adds the parts of a URL that logs do not show.
    pub fn add_url(&mut self, url: &Url) {
        if !url.username().is_empty() || url.password().is_some() {
            let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
            // Unlike in a form, these two characters stand for themselves.
            let pair = form_decoded(&pair.replace('+', "%2B").replace('&', "%26"));
            self.add_basic(&BASE64_STANDARD.encode(pair));
        }

        for pair in url.query().into_iter().flat_map(|query| query.split('&')) {
            let query = format!("?{pair}");
            if redact::url(&query) == query || OWN_PARAMETERS.iter().any(|name| pair.starts_with(name)) {
                continue;
            }

            insert(&mut self.parameters, pair);
            insert(&mut self.parameters, &form_decoded(pair));
            if let Some((_, value)) = pair.split_once('=').filter(|(_, value)| value.len() >= PARAMETER_BYTES_MIN) {
                insert(&mut self.parameters, value);
                insert(&mut self.parameters, &form_decoded(value));
            }
        }
    }

    /// Adds the headers that are marked as sensitive or named like a credential.
    pub fn add_headers(&mut self, headers: &HeaderMap) {
        for (name, value) in headers {
            // An error that names its tenant is more useful, and the name grants no access.
            if name != "x-scope-orgid" && (value.is_sensitive() || is_credential(name.as_str())) {
                self.add_header(name, &String::from_utf8_lossy(value.as_bytes()));
            }
        }
    }

    /// Adds the fields of a JSON body or a form that are named like a credential.
    pub fn add_fields(&mut self, body: &[u8]) {
        if let Ok(document) = serde_json::from_slice::<Value>(body) {
            return self.add_members(&document);
        }
        for (name, value) in String::from_utf8_lossy(body).split('&').filter_map(|pair| pair.split_once('=')) {
            if is_credential(&name.to_ascii_lowercase()) {
                self.add(&form_decoded(value));
            }
        }
    }

    /// Masks each secret, even if it is escaped for a URL, for JSON or for XML.
    pub fn mask(&self, text: &str) -> String {
        let mut masked = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let ends = self
                .credentials
                .iter()
                .chain(&self.parameters)
                .filter_map(|secret| strip_secret(rest, secret.expose()));

            // The longest match wins, because one secret may begin with another. A mask is not masked again.
            if let Some(after) = ends.chain(rest.strip_prefix(MASK)).min_by_key(|after| after.len()) {
                masked.push_str(MASK);
                rest = after;
            } else {
                masked.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        masked
    }

    /// Returns the masked beginning of a body.
    pub fn quote(&self, body: &[u8], chars_max: usize) -> String {
        let searched = String::from_utf8_lossy(&body[..body.len().min(SEARCHED_BYTES_MAX)]);
        self.mask(&searched).chars().take(chars_max).collect()
    }

    fn add_header(&mut self, name: &HeaderName, value: &str) {
        let (scheme, credentials) = value.split_once(' ').unwrap_or(("", value));
        self.add(credentials);
        if name != AUTHORIZATION {
            self.add(value);
        }
        if scheme.eq_ignore_ascii_case("basic") {
            self.add_basic(credentials);
        }
        if name == COOKIE || credentials.starts_with("token=") {
            value.split(';').filter_map(|pair| pair.split_once('=')).for_each(|(_, value)| self.add(value));
        }
    }

    /// A user without a password is often a token.
    fn add_basic(&mut self, encoded: &str) {
        self.add(encoded);
        let pair = BASE64_STANDARD.decode(encoded).unwrap_or_default();
        if let Some((user, password)) = String::from_utf8_lossy(&pair).split_once(':') {
            self.add(if password.is_empty() { user } else { password });
        }
    }

    fn add_members(&mut self, object: &Value) {
        for (name, value) in object.as_object().into_iter().flatten() {
            match value {
                Value::String(text) if is_credential(&name.to_ascii_lowercase()) => self.add(text),
                _ => self.add_members(value),
            }
        }
    }
}

/// Reads and masks the beginning of a body, for an error message. A body that is cut off is quoted as far as it goes.
pub async fn quote_body(mut response: Response, chars_max: usize) -> String {
    let mut body = Vec::new();
    while body.len() < SEARCHED_BYTES_MAX
        && let Ok(Some(piece)) = response.chunk().await
    {
        body.extend_from_slice(&piece);
    }
    SentSecrets::from_response(&response).quote(&body, chars_max)
}

fn insert(secrets: &mut Vec<Secret>, secret: &str) {
    // Callers parse masked JSON, so its literals must stay.
    let is_literal = matches!(secret, "true" | "false" | "null");
    if secret.len() >= SECRET_BYTES_MIN && !is_literal && secrets.iter().all(|known| known.expose() != secret) {
        secrets.push(Secret::new(secret));
    }
}

fn is_credential(lowercase_name: &str) -> bool {
    CREDENTIAL_ENDINGS.iter().any(|ending| lowercase_name.ends_with(ending))
}

fn form_decoded(value: &str) -> String {
    let mut form = Url::parse("http://form").expect("it is a URL");
    form.set_query(Some(&format!("value={value}")));
    form.query_pairs().map(|(_, value)| value).collect()
}

/// Returns what follows the secret, if the text begins with it.
fn strip_secret<'t>(text: &'t str, secret: &str) -> Option<&'t str> {
    if let Some(rest) = text.strip_prefix(secret) {
        return Some(rest);
    }
    let mut rest = text;
    for (matched, wanted) in secret.chars().enumerate() {
        match strip_escape(rest, wanted).or_else(|| rest.strip_prefix(wanted)) {
            Some(after) => rest = after,
            None => return (matched >= PREFIX_CHARS_MIN).then(|| strip_word(rest)),
        }
    }
    Some(rest)
}

/// Keeps the backslash of a closing quote, so that JSON stays valid.
fn strip_word(text: &str) -> &str {
    let word = text.split(|it: char| it.is_whitespace() || matches!(it, '"' | '<')).next().unwrap_or_default();
    &text[word.trim_end_matches('\\').len()..]
}

/// Returns what follows an escape sequence for the character, if the text begins with one.
fn strip_escape(text: &str, wanted: char) -> Option<&str> {
    if wanted.is_ascii_alphanumeric() {
        return None;
    }

    let strip = |escape: String| {
        let (start, rest) = text.split_at_checked(escape.len())?;
        start.eq_ignore_ascii_case(&escape).then_some(rest)
    };
    let of_url = |mark: &str| wanted.to_string().bytes().map(|byte| format!("{mark}{byte:02x}")).collect::<String>();
    let of_json =
        |mark: &str| wanted.to_string().encode_utf16().map(|unit| format!("{mark}u{unit:04x}")).collect::<String>();

    // A URL within a URL, and JSON within JSON, are escaped twice.
    match *text.as_bytes().first()? {
        b'%' => [of_url("%"), of_url("%25")].into_iter().find_map(strip),
        b'\\' => {
            [of_json(r"\"), of_json(r"\\"), format!(r"\{wanted}"), format!(r"\\{wanted}"), format!(r"\\\{wanted}")]
                .into_iter()
                .find_map(strip)
        }
        b'+' if wanted == ' ' => text.get(1..),
        b'&' => text.get(text.bytes().take(ENTITY_BYTES_MAX).position(|byte| byte == b';')? + 1..),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_in_each_encoding() {
        let mut secrets = SentSecrets::default();
        secrets.add_url(&Url::parse("http://u:a%2Fb+&%C3%BC@host/?db=metrics&p=secret").unwrap());
        secrets.add_fields(br#"{"user": {"name": "metrics", "password": "0123456789abcdefghij"}}"#);
        let basic = BASE64_STANDARD.encode("u:a/b+&ü");
        let escaped = ["a/b+&ü", "a%2Fb%2b%26%C3%BC", r"a\/b+\u0026\u00fc", "a/b&#43;&amp;ü", basic.as_str()];
        for echo in
            escaped.into_iter().chain(["a%252Fb+&ü", r"a\\\/b+&ü", "secret", "<secret>", "0123456789abcdefg..."])
        {
            assert_eq!(secrets.mask(&format!("metrics: {echo} is wrong")), "metrics: <secret> is wrong", "{echo}");
        }
        assert_eq!(secrets.quote(b"bad 0123456789abcdefghij", 8), "bad <sec");
    }
}
