//! Short-lived access tokens that authenticate this process.

use std::time::Duration;

use pharos_config::Secret;
use serde::Deserialize;

use super::{CloudError, TokenClient, TokenRequest};

/// How long before its expiry a token is refreshed.
const RENEWED_BEFORE: Duration = Duration::from_secs(120);

pub(super) struct Token {
    pub(super) text: Secret,
    /// The expiry time, on the monotonic clock.
    ends_at: Duration,
}

impl Token {
    pub(super) fn is_good(&self, now: Duration) -> bool {
        now + RENEWED_BEFORE < self.ends_at
    }
}

/// The response of a token service.
#[derive(Deserialize)]
pub(super) struct TokenResponse {
    pub(super) access_token: Secret,
    /// The lifetime in seconds, as a JSON number or a string.
    pub(super) expires_in: serde_json::Value,
}

impl TokenResponse {
    pub(super) async fn request_token(
        client: &TokenClient,
        issuer: &'static str,
        request: TokenRequest<'_>,
    ) -> Result<Self, CloudError> {
        let text = client.request_token(issuer, request).await?;
        // The parser's error is discarded because it could quote the token.
        serde_json::from_str(&text).map_err(|_| CloudError::Broken { issuer, problem: "no token found".into() })
    }

    /// Converts the response into a token. `now` is the monotonic time from before the request was sent.
    pub(super) fn into_token(self, now: Duration) -> Token {
        let seconds = self.expires_in.as_u64().or_else(|| self.expires_in.as_str()?.parse().ok()).unwrap_or(0);
        Token { text: self.access_token, ends_at: now.saturating_add(Duration::from_secs(seconds)) }
    }
}
