//! The token with which a new node asks a member for the cluster's key.
//!
//! It names the member and pins the authority, so that the node shows it to nobody else. Members keep no list of tokens:
//! they check its signature and its expiry.

use std::fmt;

use pharos_model::TimestampMs;
use pharos_model::time::rfc3339;
use ring::hmac;

use crate::recovery_key::RecoveryKey;
use crate::{certificate, checked_text};

const PREFIX: &str = "pharos-join1-";
const SIGNATURE_LABEL: &str = "pharos join token 1";
const SIGNATURE_BYTES: usize = 32;
const PUBLIC_KEY_BYTES: usize = 65;

#[derive(Clone)]
pub struct JoinToken {
    pub expires_ms: TimestampMs,
    /// The web address of a member as `host:port`, followed by its route prefix.
    pub address: String,
    public_key: Vec<u8>,
    signature: Vec<u8>,
}

/// The reason why a token is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    #[error("the join token is incomplete or mistyped: copy the whole word that starts with {PREFIX}")]
    Malformed,
    #[error("the join token belongs to another cluster")]
    OtherCluster,
    #[error("the join token was not issued by this cluster, or has been changed")]
    Forged,
    #[error("the join token expired at {}: get a new one with `pharos cluster join-token`", rfc3339(*.0))]
    Expired(TimestampMs),
}

impl JoinToken {
    pub fn issue(key: &RecoveryKey, address: String, expires_ms: TimestampMs) -> Self {
        let public_key = key.pair.public_key_raw().to_vec();
        let unsigned = Self { expires_ms, address, public_key, signature: Vec::new() };
        let signature = hmac::sign(&signing_key(key), &unsigned.signed_part()).as_ref().to_vec();
        Self { signature, ..unsigned }
    }

    /// Whitespace around the token is ignored.
    pub fn parse(text: &str) -> Result<Self, JoinTokenError> {
        checked_text::decode(PREFIX, text.trim())
            .and_then(|bytes| Self::decode(&bytes))
            .ok_or(JoinTokenError::Malformed)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (signature, rest) = bytes.split_first_chunk::<SIGNATURE_BYTES>()?;
        let (expiry, rest) = rest.split_first_chunk::<8>()?;
        let (public_key, address) = rest.split_first_chunk::<PUBLIC_KEY_BYTES>()?;
        Some(Self {
            expires_ms: i64::from_be_bytes(*expiry),
            address: String::from_utf8(address.to_vec()).ok()?,
            public_key: public_key.to_vec(),
            signature: signature.to_vec(),
        })
    }

    pub fn expose(&self) -> String {
        checked_text::encode(PREFIX, &[self.signature.clone(), self.signed_part()].concat())
    }

    /// Returns whether the token pins the authority of this key.
    pub fn pins(&self, key: &RecoveryKey) -> bool {
        self.public_key == key.pair.public_key_raw()
    }

    /// Returns a certificate in PEM that makes a client trust the pinned authority.
    pub fn trust_anchor(&self) -> Result<String, rcgen::Error> {
        certificate::trust_anchor(&self.public_key)
    }

    pub fn verify(&self, key: &RecoveryKey, now_ms: TimestampMs) -> Result<(), JoinTokenError> {
        if !self.pins(key) {
            return Err(JoinTokenError::OtherCluster);
        }
        hmac::verify(&signing_key(key), &self.signed_part(), &self.signature).map_err(|_| JoinTokenError::Forged)?;
        if now_ms < self.expires_ms { Ok(()) } else { Err(JoinTokenError::Expired(self.expires_ms)) }
    }

    fn signed_part(&self) -> Vec<u8> {
        [&self.expires_ms.to_be_bytes()[..], self.public_key.as_slice(), self.address.as_bytes()].concat()
    }
}

fn signing_key(key: &RecoveryKey) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &key.derive(SIGNATURE_LABEL))
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("address", &self.address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_accepted_only_unchanged_by_its_cluster_and_before_its_expiry() {
        let key = RecoveryKey::generate().unwrap();
        let token = JoinToken::parse(&JoinToken::issue(&key, "a:9090".to_owned(), 1000).expose()).unwrap();
        assert_eq!(token.address, "a:9090");
        assert_eq!(token.verify(&key, 999), Ok(()));
        assert_eq!(token.verify(&key, 1000), Err(JoinTokenError::Expired(1000)));
        assert_eq!(token.verify(&RecoveryKey::generate().unwrap(), 0), Err(JoinTokenError::OtherCluster));

        let extended = JoinToken { expires_ms: 2000, ..token.clone() };
        let redirected = JoinToken { address: "b:9090".to_owned(), ..token };
        for changed in [extended, redirected] {
            assert_eq!(changed.verify(&key, 0), Err(JoinTokenError::Forged));
        }
    }

    #[test]
    fn a_recovery_key_or_a_short_token_is_malformed() {
        for text in [RecoveryKey::generate().unwrap().expose(), &checked_text::encode(PREFIX, &[0; 100]), ""] {
            assert_eq!(JoinToken::parse(text).unwrap_err(), JoinTokenError::Malformed);
        }
    }
}
