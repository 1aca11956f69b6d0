//! Reads the credentials of a request.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use http::{Extensions, HeaderMap, header};
use pharos_auth::{AuthState, Credentials, Identity, Refusal, TokenHash, is_jwt};

/// The ADBC driver sends its password without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A request extension that names the user of `--web.config.file` whose password was verified.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedUser(pub String);

/// A request extension for a token that was accepted in place of a password.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedToken {
    /// The state that accepted the token. It also authorizes the request, because a newer one might be open.
    pub state: AuthState,
    /// An expired token is refused only by the router, which knows whether the request is a push.
    pub identity: Result<Arc<Identity>, Refusal>,
}

/// A request extension with the subject alternative names of a client certificate that was verified.
#[derive(Clone, Debug)]
pub struct VerifiedNames(pub Arc<[String]>);

/// Returns the credentials of a request. A header takes precedence, because a proxy shares its certificate among clients.
pub(super) fn credentials<'a>(headers: &'a HeaderMap, extensions: &'a Extensions) -> Credentials<'a> {
    match (extensions.get::<VerifiedUser>(), token(headers)) {
        (Some(VerifiedUser(user)), _) => Credentials::User(user),
        (None, Some(token)) => token,
        (None, None) if headers.contains_key(header::AUTHORIZATION) => Credentials::Unrecognized,
        (None, None) => {
            extensions.get().map_or(Credentials::None, |VerifiedNames(names)| Credentials::Certificate(names))
        }
    }
}

/// Returns a bearer token, or a token that is sent as the password of any user. A password is never taken for a JWT.
pub(crate) fn token(headers: &HeaderMap) -> Option<Credentials<'_>> {
    match of_scheme(headers, "bearer").map(str::trim) {
        Some(token) if is_jwt(token) => Some(Credentials::Jwt(token)),
        Some(token) => TokenHash::of(token.as_bytes()).map(Credentials::Token),
        None => TokenHash::of(&basic_credentials(headers)?.1).map(Credentials::Token),
    }
}

/// Returns the user and password from an `Authorization: Basic …` header.
pub(crate) fn basic_credentials(headers: &HeaderMap) -> Option<(String, Vec<u8>)> {
    let decoded = BASE64.decode(of_scheme(headers, "basic")?).ok()?;
    let colon = decoded.iter().position(|&byte| byte == b':')?;
    Some((String::from_utf8(decoded[..colon].to_vec()).ok()?, decoded[colon + 1..].to_vec()))
}

/// Returns whether a script sent the request. A challenge would make the browser cover the script's login form with a
/// password dialog, from which the user cannot log out.
pub(crate) fn has_login_form(headers: &HeaderMap) -> bool {
    headers.contains_key("x-requested-with")
}

pub(crate) fn of_scheme<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    let (scheme, rest) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case(wanted).then_some(rest)
}
