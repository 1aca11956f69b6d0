//! Request signatures for OVHcloud. <https://help.ovhcloud.com/csm/en-api-getting-started-ovhcloud-api>

use http::{HeaderMap, HeaderName};
use pharos_config::Secret;
use pharos_model::TimestampMs;
use reqwest::Url;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::{CloudError, hex, secret_header};

const APPLICATION: HeaderName = HeaderName::from_static("x-ovh-application");
const CONSUMER: HeaderName = HeaderName::from_static("x-ovh-consumer");
const TIMESTAMP: HeaderName = HeaderName::from_static("x-ovh-timestamp");
const SIGNATURE: HeaderName = HeaderName::from_static("x-ovh-signature");

/// The keys that requests are signed with.
#[derive(Clone, Copy, Debug)]
pub struct Keys<'a> {
    pub application: &'a str,
    pub secret: &'a Secret,
    /// The consumer key, which identifies the account on whose behalf the application acts.
    pub consumer: &'a Secret,
}

/// Adds the headers that sign a GET request. `now` is the time according to the service's clock.
pub fn sign_get(url: &Url, headers: &mut HeaderMap, keys: Keys<'_>, now: TimestampMs) -> Result<(), CloudError> {
    let seconds = now.div_euclid(1000);
    let consumer = keys.consumer.expose();
    let text = Secret::new(format!("{}+{consumer}+GET+{url}++{seconds}", keys.secret.expose()));
    let signature = digest(&SHA1_FOR_LEGACY_USE_ONLY, text.expose().as_bytes());
    for (name, value) in [
        (APPLICATION, keys.application),
        (CONSUMER, consumer),
        (TIMESTAMP, &seconds.to_string()),
        (SIGNATURE, &format!("$1${}", hex(signature.as_ref()))),
    ] {
        headers.insert(name, secret_header(value)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected signature is the output of `sha1sum` for the documented input string.
    #[test]
    fn a_request_is_signed_with_its_time() {
        let url = Url::parse("https://eu.api.ovh.com/1.0/vps/a b").unwrap();
        let mut headers = HeaderMap::new();
        let keys = Keys { application: "app", secret: &Secret::new("s3cret"), consumer: &Secret::new("c0nsumer") };
        sign_get(&url, &mut headers, keys, 1_767_225_600_999).unwrap();
        assert_eq!(headers[TIMESTAMP], "1767225600");
        assert_eq!(headers[SIGNATURE], "$1$1f49b1bebdfe95e9627490c1107b5efc6d1309ed");
    }
}
