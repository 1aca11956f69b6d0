//! Tokens that prove for some time who a process is.

use std::time::Duration;

use pharos_config::Secret;
use serde::Deserialize;

use super::{CloudError, TokenClient, TokenRequest};

/// A token is renewed so long before its end.
const RENEWED_BEFORE: Duration = Duration::from_secs(120);

pub(super) struct Token {
    pub(super) text: Secret,
    /// On the monotonic clock.
    ends_at: Duration,
}

impl Token {
    pub(super) fn is_good(&self, now: Duration) -> bool {
        now + RENEWED_BEFORE < self.ends_at
    }
}

/// What services that give out tokens answer.
#[derive(Deserialize)]
pub(super) struct TokenAnswer {
    access_token: Secret,
    /// A number, or one as text.
    expires_in: serde_json::Value,
}

impl TokenAnswer {
    pub(super) async fn ask(
        client: &TokenClient,
        issuer: &'static str,
        request: TokenRequest<'_>,
    ) -> Result<Self, CloudError> {
        let text = client.ask(issuer, request).await?;
        // The parser's message could repeat the token.
        serde_json::from_str(&text).map_err(|_| CloudError::Broken { issuer, problem: "it has no token".into() })
    }

    /// `now` is the monotonic time before it was asked for.
    pub(super) fn into_token(self, now: Duration) -> Token {
        let seconds = self.expires_in.as_u64().or_else(|| self.expires_in.as_str()?.parse().ok()).unwrap_or(0);
        Token { text: self.access_token, ends_at: now.saturating_add(Duration::from_secs(seconds)) }
    }
}
