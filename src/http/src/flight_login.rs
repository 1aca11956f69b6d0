//! The bearer token that a Flight SQL client expects in return for its Basic credentials.
//!
//! The token is those credentials, encrypted with a key of the cluster. Every node can therefore check it, it ends when
//! they do, and the client of a proxy that adds its own cannot read them.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use pharos_cluster::meta::MetaClient;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{ApiError, ErrorType};

const PREFIX: &str = "Bearer login.";
const FLIGHT_PATH: &str = "/arrow.flight.protocol.FlightService/";
/// Credentials are padded to a multiple of this, which hides the length of a password.
const PADDED_BYTES: usize = 128;

/// Returns the `Authorization` header for the response to a login, if that has Basic credentials.
pub(crate) async fn issue(meta: &MetaClient, headers: &HeaderMap) -> Result<Option<HeaderValue>, ApiError> {
    let is_basic = |value: &&[u8]| value.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic "));
    let Some(basic) = headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes).filter(is_basic) else {
        return Ok(None);
    };
    let key = meta.login_key_or(random()?).await?;
    Ok(seal(&key, random()?, basic))
}

/// Returns the token of a request. Only Flight SQL accepts one.
pub(crate) fn token<'a>(path: &str, headers: &'a HeaderMap) -> Option<&'a [u8]> {
    path.strip_prefix(FLIGHT_PATH)?;
    headers.get(header::AUTHORIZATION)?.as_bytes().strip_prefix(PREFIX.as_bytes())
}

/// Replaces a valid token by the credentials in it, which are then checked as usual.
pub(crate) async fn redeem(meta: Option<&MetaClient>, request: &mut Parts) -> Result<(), ApiError> {
    let Some(token) = token(request.uri.path(), &request.headers) else { return Ok(()) };
    let key = meta.ok_or_else(|| ApiError::temporary("the node is starting"))?.login_key().await?;
    if let Some(basic) = key.and_then(|key| open(&key, token)) {
        request.headers.insert(header::AUTHORIZATION, basic);
    }
    Ok(())
}

fn seal(key: &[u8; 32], nonce: [u8; NONCE_LEN], basic: &[u8]) -> Option<HeaderValue> {
    let mut text = basic.to_vec();
    text.resize(text.len().next_multiple_of(PADDED_BYTES), b' ');
    cipher(key).seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text).ok()?;
    sensitive(format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &text[..]].concat())).as_bytes())
}

fn open(key: &[u8; 32], token: &[u8]) -> Option<HeaderValue> {
    let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
    let (nonce, text) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
    let basic = cipher(key).open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), text).ok()?;
    sensitive(basic.trim_ascii_end())
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has the length of the algorithm"))
}

fn sensitive(bytes: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(bytes).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn random<const N: usize>() -> Result<[u8; N], ApiError> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| ApiError::new(ErrorType::Internal, "cannot get random bytes"))?;
    Ok(bytes)
}
