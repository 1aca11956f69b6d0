//! Request signatures for Oracle Cloud Infrastructure, made with a user's API key.
//! <https://docs.oracle.com/en-us/iaas/Content/API/Concepts/signingrequests.htm>

use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::DateTime;
use http::header::{AUTHORIZATION, DATE};
use http::{HeaderMap, HeaderValue};
use pharos_config::Secret;
use pharos_model::TimestampMs;
use reqwest::Url;
use rustls::SignatureScheme;

use super::super::assertion::rsa_signature;
use super::{CloudError, secret_header};

/// Adds the headers that sign a GET request. `key_id` is the tenancy, the user and the key's fingerprint, separated by
/// `/`.
pub fn sign_get(
    url: &Url,
    headers: &mut HeaderMap,
    key_id: &str,
    key: &Secret,
    now: TimestampMs,
) -> Result<(), CloudError> {
    let date = DateTime::from_timestamp_millis(now).unwrap_or_default().format("%a, %d %b %Y %H:%M:%S GMT").to_string();
    let host = url.host_str().unwrap_or_default();
    let host = url.port().map_or(host.to_owned(), |port| format!("{host}:{port}"));
    let target = url.query().map_or(url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    let signed = format!("date: {date}\n(request-target): get {target}\nhost: {host}");

    let signature = rsa_signature(signed.as_bytes(), key, SignatureScheme::RSA_PKCS1_SHA256)
        .map_err(|problem| CloudError::Credentials(format!("Oracle Cloud private key: {problem}")))?;
    let signature = BASE64_STANDARD.encode(signature);

    let text = format!(
        "Signature version=\"1\",keyId=\"{key_id}\",algorithm=\"rsa-sha256\",headers=\"date (request-target) host\",\
         signature=\"{signature}\""
    );
    headers.insert(AUTHORIZATION, secret_header(&text)?);
    headers.insert(DATE, HeaderValue::try_from(date).expect("a date is a header"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_signed_with_its_date_and_host() {
        let key = Secret::new(include_str!("../testdata/rsa.pem"));
        let url = Url::parse("https://iaas.r.oraclecloud.com/20160918/instances?a=b").unwrap();
        let mut headers = HeaderMap::new();
        sign_get(&url, &mut headers, "t/u/f", &key, 1_767_225_600_000).unwrap();
        assert_eq!(headers[DATE], "Thu, 01 Jan 2026 00:00:00 GMT");
        let text = "date: Thu, 01 Jan 2026 00:00:00 GMT\n(request-target): get /20160918/instances?a=b\nhost: iaas.r.oraclecloud.com";
        let signature = rsa_signature(text.as_bytes(), &key, SignatureScheme::RSA_PKCS1_SHA256).unwrap();
        let expected = format!("signature=\"{}\"", BASE64_STANDARD.encode(signature));
        assert!(headers[AUTHORIZATION].to_str().unwrap().ends_with(&expected));
        let error = sign_get(&url, &mut headers, "", &Secret::new("hunter2"), 0).unwrap_err();
        assert_eq!(error.to_string(), "Oracle Cloud private key: no PEM private key in it");
    }
}
