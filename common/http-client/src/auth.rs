//! Builds the `Authorization` header from credentials in the configuration.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderValue;
use pharos_config::{HttpClientConfig, Secret};
use pharos_fs::ConfigFiles;

use super::{ClientError, secret_file};

/// A secret that is either inline in the configuration or in a file.
#[derive(Clone, Debug)]
pub(super) enum SecretSource {
    Inline(Secret),
    File { what: &'static str, path: String },
}

impl SecretSource {
    /// Creates the source. `what` names the secret in error messages.
    pub(super) fn new(what: &'static str, inline: Secret, path: String) -> Self {
        if path.is_empty() { Self::Inline(inline) } else { Self::File { what, path } }
    }

    pub(super) fn fetch(&self, fs: &dyn ConfigFiles) -> Result<Secret, ClientError> {
        match self {
            Self::Inline(secret) => Ok(secret.clone()),
            Self::File { what, path } => secret_file(fs, path, || format!("{what}: unable to read file {path}")),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Credentials {
    None,
    Basic { username: SecretSource, password: SecretSource },
    Typed { auth_type: String, credentials: SecretSource },
}

impl Credentials {
    pub(super) fn of(config: &HttpClientConfig) -> Self {
        if let Some(basic) = config.basic_auth.clone() {
            let username = Secret::new(basic.username);
            return Self::Basic {
                username: SecretSource::new("basic auth username", username, basic.username_file),
                password: SecretSource::new("basic auth password", basic.password, basic.password_file),
            };
        }
        match config.authorization.clone() {
            Some(auth) => Self::Typed {
                auth_type: auth.auth_type,
                credentials: SecretSource::new("authorization credentials", auth.credentials, auth.credentials_file),
            },
            None => Self::None,
        }
    }

    pub(super) fn header(&self, fs: &dyn ConfigFiles) -> Result<Option<HeaderValue>, ClientError> {
        match self {
            Self::None => Ok(None),
            Self::Basic { username, password } => basic(&username.fetch(fs)?, &password.fetch(fs)?).map(Some),
            Self::Typed { auth_type, credentials } => typed(auth_type, &credentials.fetch(fs)?).map(Some),
        }
    }
}

/// Returns the header value `<type> <credentials>`, marked as sensitive to keep it out of debug output.
pub(super) fn typed(auth_type: &str, credentials: &Secret) -> Result<HeaderValue, ClientError> {
    let text = format!("{auth_type} {}", credentials.expose());
    let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| ClientError::Credentials)?;
    value.set_sensitive(true);
    Ok(value)
}

pub(super) fn basic(username: &Secret, password: &Secret) -> Result<HeaderValue, ClientError> {
    let pair = format!("{}:{}", username.expose(), password.expose());
    typed("Basic", &Secret::new(BASE64_STANDARD.encode(pair)))
}
