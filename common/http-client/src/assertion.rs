//! Signed JWT assertions, which a client presents instead of a secret to obtain a token (RFC 7523).

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use pharos_config::Secret;
use pharos_config::http::OAuth2;
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Map, Value, json};

use super::ClientError;
use super::tls::PROVIDER;

/// The lifetime of an assertion, in seconds.
pub(super) const VALID_SECONDS: i64 = 600;

/// The unique ID and the issue time of an assertion.
#[derive(Clone, Copy, Debug)]
pub(super) struct Issue {
    pub id: u128,
    /// The issue time, in seconds since the Unix epoch.
    pub at_seconds: i64,
}

impl Issue {
    pub(super) fn new(now_ms: i64) -> Result<Self, ClientError> {
        let mut id = [0; 16];
        PROVIDER.secure_random.fill(&mut id).map_err(|_| unusable("cannot generate a random token ID"))?;
        Ok(Self { id: u128::from_be_bytes(id), at_seconds: now_ms.div_euclid(1000) })
    }
}

/// Returns the signed assertion for an OAuth 2.0 configuration. `key` is a private RSA key in PEM format.
pub(super) fn sign(config: &OAuth2, token_url: &str, key: &Secret, issue: Issue) -> Result<String, ClientError> {
    let algorithm = &config.signature_algorithm;
    let key_id = &config.client_certificate_key_id;
    sign_claims(algorithm, key_id, &claims(config, token_url, issue), key)
}

/// Signs a JWT with custom claims. An empty `key_id` is omitted from the header, and an empty `algorithm` means RS256.
pub(super) fn sign_claims(algorithm: &str, key_id: &str, claims: &Value, key: &Secret) -> Result<String, ClientError> {
    let algorithm = if matches!(algorithm, "RS384" | "RS512") { algorithm } else { "RS256" };
    let mut header = json!({ "alg": algorithm, "typ": "JWT" });
    if !key_id.is_empty() {
        header["kid"] = key_id.into();
    }
    sign_with_header(&header, claims, key)
}

/// Signs a JWT with the algorithm that its header names.
pub(super) fn sign_with_header(header: &Value, claims: &Value, key: &Secret) -> Result<String, ClientError> {
    let scheme = match header["alg"].as_str() {
        Some("RS384") => SignatureScheme::RSA_PKCS1_SHA384,
        Some("RS512") => SignatureScheme::RSA_PKCS1_SHA512,
        Some("PS256") => SignatureScheme::RSA_PSS_SHA256,
        _ => SignatureScheme::RSA_PKCS1_SHA256,
    };
    let encode = |value: &Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let signed = format!("{}.{}", encode(header), encode(claims));
    let signature = rsa_signature(signed.as_bytes(), key, scheme).map_err(|problem| unusable(&problem))?;
    Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

/// Signs `text` with a private RSA key in PEM format, or returns what is wrong with the key.
pub(super) fn rsa_signature(text: &[u8], key: &Secret, scheme: SignatureScheme) -> Result<Vec<u8>, String> {
    // The parser's error is discarded because it could quote the private key.
    let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes()).map_err(|_| "no PEM private key in it")?;
    let key = PROVIDER.key_provider.load_private_key(key).map_err(|error| error.to_string())?;
    let signer = key.choose_scheme(&[scheme]).ok_or("not an RSA key")?;
    signer.sign(text).map_err(|error| error.to_string())
}

/// Returns the claims of an assertion. Claims from the configuration override the standard ones.
fn claims(config: &OAuth2, token_url: &str, issue: Issue) -> Value {
    let or = |text: &str, other: &str| Value::from(if text.is_empty() { other } else { text });
    let mut claims = Map::from_iter([
        ("iss".to_owned(), or(&config.iss, &config.client_id)),
        ("sub".to_owned(), config.client_id.as_str().into()),
        ("aud".to_owned(), or(&config.audience, token_url)),
        ("jti".to_owned(), format!("{:032x}", issue.id).into()),
        ("iat".to_owned(), issue.at_seconds.into()),
        ("exp".to_owned(), (issue.at_seconds + VALID_SECONDS).into()),
    ]);
    if !config.scopes.is_empty() {
        claims.insert("scope".to_owned(), config.scopes.join(" ").into());
    }
    claims.extend(config.claims.clone());
    Value::Object(claims)
}

fn unusable(problem: &str) -> ClientError {
    ClientError::Certificate { what: "oauth2 client certificate key".into(), problem: problem.into() }
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;

    use super::*;

    const KEY: &str = include_str!("testdata/rsa.pem");
    const ISSUE: Issue = Issue { id: 1, at_seconds: 1_700_000_000 };

    fn config(more: &str) -> OAuth2 {
        parse(&format!("{{client_id: me, {more}}}")).unwrap().unwrap()
    }

    fn decode(part: &str) -> Value {
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()
    }

    #[test]
    fn an_assertion_has_the_configured_header_and_claims() {
        for (more, header, own) in [
            ("", json!({ "alg": "RS256", "typ": "JWT" }), json!({ "iss": "me", "aud": "http://t/token" })),
            (
                "client_certificate_key_id: k, signature_algorithm: RS512, iss: us, audience: a, scopes: [x, y], claims: {exp: 7, own: [1]}",
                json!({ "alg": "RS512", "typ": "JWT", "kid": "k" }),
                json!({ "iss": "us", "aud": "a", "scope": "x y", "exp": 7, "own": [1] }),
            ),
        ] {
            let token = sign(&config(more), "http://t/token", &Secret::new(KEY), ISSUE).unwrap();
            let parts: Vec<_> = token.split('.').collect();
            let mut claims =
                json!({ "sub": "me", "jti": format!("{:032x}", 1), "iat": 1_700_000_000, "exp": 1_700_000_600 });
            claims.as_object_mut().unwrap().extend(own.as_object().unwrap().clone());
            assert_eq!((decode(parts[0]), decode(parts[1])), (header, claims));
        }
    }

    #[test]
    fn the_signature_is_that_of_the_key() {
        for (algorithm, scheme) in [
            ("RS256", SignatureScheme::RSA_PKCS1_SHA256),
            ("RS384", SignatureScheme::RSA_PKCS1_SHA384),
            ("RS512", SignatureScheme::RSA_PKCS1_SHA512),
        ] {
            let config = config(&format!("signature_algorithm: {algorithm}"));
            let token = sign(&config, "", &Secret::new(KEY), ISSUE).unwrap();
            let (signed, signature) = token.rsplit_once('.').unwrap();
            let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap();
            let key = PrivateKeyDer::from_pem_slice(KEY.as_bytes()).unwrap();
            let info = PROVIDER.key_provider.load_private_key(key).unwrap().public_key().unwrap().into_owned();
            // The key follows the algorithm identifier.
            let public = &info[24..];
            let (_, verifiers) =
                PROVIDER.signature_verification_algorithms.mapping.iter().find(|(known, _)| *known == scheme).unwrap();
            let verified = verifiers.iter().any(|v| v.verify_signature(public, signed.as_bytes(), &signature).is_ok());
            assert!(verified, "{algorithm}");
        }
    }

    #[test]
    fn a_key_that_cannot_sign_is_named_and_not_repeated() {
        let elliptic = rcgen::KeyPair::generate().unwrap().serialize_pem();
        for (key, problem) in [("hunter2", "no PEM private key in it"), (elliptic.as_str(), "not an RSA key")] {
            let error = sign(&config(""), "", &Secret::new(key), ISSUE).unwrap_err();
            assert_eq!(error.to_string(), format!("unable to load specified oauth2 client certificate key: {problem}"));
        }
    }
}
