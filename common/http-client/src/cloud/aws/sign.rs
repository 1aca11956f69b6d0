//! AWS Signature Version 4.
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>

use chrono::DateTime;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use pharos_config::Secret;
use pharos_model::TimestampMs;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use ring::hmac;

use super::super::super::ClientError;
use super::super::{hex, secret_header};
use super::Keys;

const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// The region, service and time for which a signature is valid.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    pub region: &'a str,
    pub service: &'a str,
    pub at: TimestampMs,
}

/// Adds the signature headers to a request. The signature also covers the content type and the `x-amz-*` headers.
pub fn sign(
    method: &Method,
    url: &Url,
    body: &[u8],
    headers: &mut HeaderMap,
    keys: &Keys,
    scope: Scope<'_>,
) -> Result<(), ClientError> {
    let time = DateTime::from_timestamp_millis(scope.at).unwrap_or_default().format("%Y%m%dT%H%M%SZ").to_string();
    headers.insert(DATE, HeaderValue::try_from(&time).expect("digits and letters"));
    if !keys.token.is_empty() {
        headers.insert(TOKEN, secret_header(keys.token.expose())?);
    }

    let signed = signed_headers(url, headers);
    let names = signed.iter().map(|(name, _)| &**name).collect::<Vec<_>>().join(";");
    let lines: String = signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    // Every service except S3 requires the path to be escaped a second time.
    let path = escape(url.path(), true);
    let query = canonical_query(url);
    let request = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{}", sha256(body));

    let parts = [&time[..8], scope.region, scope.service, "aws4_request"];
    let scope = parts.join("/");
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(request.as_bytes()));
    let key = Secret::new(format!("AWS4{}", keys.secret.expose()));
    let chain = parts.into_iter().chain([&*text]);
    let signature = hex(&chain.fold(key.expose().as_bytes().to_vec(), |key, part| hmac_sha256(&key, part)));

    let credential = format!("Credential={}/{scope}", keys.id);
    let text = format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={signature}");
    headers.insert(AUTHORIZATION, secret_header(&text)?);
    Ok(())
}

/// Returns the names and values of the headers to sign, sorted by name.
fn signed_headers(url: &Url, headers: &HeaderMap) -> Vec<(String, String)> {
    let host = url.host_str().unwrap_or_default();
    let host = url.port().map_or(host.to_owned(), |port| format!("{host}:{port}"));
    let mut signed = vec![("host".to_owned(), host)];
    let is_signed = |name: &HeaderName| name == CONTENT_TYPE || name.as_str().starts_with("x-amz-");
    for (name, value) in headers.iter().filter(|(name, _)| is_signed(name)) {
        let value = String::from_utf8_lossy(value.as_bytes());
        signed.push((name.to_string(), value.split_whitespace().collect::<Vec<_>>().join(" ")));
    }
    signed.sort_unstable();
    signed
}

fn canonical_query(url: &Url) -> String {
    let mut pairs: Vec<_> =
        url.query_pairs().map(|(key, value)| (escape(&key, false), escape(&value, false))).collect();
    pairs.sort_unstable();
    pairs.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("&")
}

fn escape(text: &str, keeps_slashes: bool) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => out.push(char::from(byte)),
            b'/' if keeps_slashes => out.push('/'),
            byte => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases come from AWS' own test suite. The second one is repeated with a session token, as botocore signs it.
    #[test]
    fn signatures_are_those_of_aws() {
        let scope = Scope { region: "us-east-1", service: "service", at: 1_440_938_160_000 };
        for (method, url, form, token, names, signature) in [
            (
                Method::GET,
                "https://example.amazonaws.com/",
                "",
                "",
                "host;x-amz-date",
                "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
            ),
            (
                Method::GET,
                "https://example.amazonaws.com/?Param2=value2&Param1=value1",
                "",
                "",
                "host;x-amz-date",
                "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
            ),
            (
                Method::POST,
                "https://example.amazonaws.com/",
                "Param1=value1",
                "",
                "content-type;host;x-amz-date",
                "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
            ),
            (
                Method::POST,
                "https://example.amazonaws.com/",
                "Param1=value1",
                "TOKEN",
                "content-type;host;x-amz-date;x-amz-security-token",
                "9536bd5cb7bdcccba70c85e2632185f5cce90fea22906ffd507fc9328b85ad0d",
            ),
        ] {
            let secret = Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY");
            let keys = Keys { id: "AKIDEXAMPLE".to_owned(), secret, token: Secret::new(token), expires_at: None };
            let mut headers = HeaderMap::new();
            if !form.is_empty() {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
            }
            sign(&method, &Url::parse(url).unwrap(), form.as_bytes(), &mut headers, &keys, scope).unwrap();
            let credential = "AKIDEXAMPLE/20150830/us-east-1/service/aws4_request";
            assert_eq!(
                headers[AUTHORIZATION],
                format!("AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}")
            );
            assert_eq!(headers[DATE], "20150830T123600Z");
        }
    }

    #[test]
    fn paths_are_escaped_twice_and_queries_once() {
        let url = Url::parse("https://h/a%20b/c:d?x=a%20b&x=A/b&b").unwrap();
        assert_eq!(escape(url.path(), true), "/a%2520b/c%3Ad");
        assert_eq!(canonical_query(&url), "b=&x=A%2Fb&x=a%20b");
    }
}
