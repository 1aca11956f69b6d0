//! The private key of the cluster's authority, from which its other secrets are derived.

use std::fmt;
use std::sync::Arc;

use pharos_auth::{TokenHash, new_token};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use ring::hmac;

use crate::checked_text;

const PREFIX: &str = "pharos-recovery1-";
// Stored documents and the files of clients depend on these labels.
const ADMIN_LABEL: &str = "pharos admin token 1";
const OPERATOR_LABEL: &str = "pharos operator token 1";

/// The one secret of a cluster. Its text is also the gossip secret, and so encrypts the backup of documents.
#[derive(Clone)]
pub struct RecoveryKey {
    text: String,
    pub(crate) pair: Arc<KeyPair>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a complete recovery key, which is one word that starts with {PREFIX}")]
pub struct MalformedKey;

impl RecoveryKey {
    pub fn generate() -> Result<Self, rcgen::Error> {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Self { text: checked_text::encode(PREFIX, pair.serialized_der()), pair: Arc::new(pair) })
    }

    /// Whitespace around the key is ignored.
    pub fn parse(text: &str) -> Result<Self, MalformedKey> {
        let text = text.trim();
        let der = checked_text::decode(PREFIX, text).ok_or(MalformedKey)?;
        let pair = KeyPair::try_from(der.as_slice()).ok().filter(|pair| pair.is_compatible(&PKCS_ECDSA_P256_SHA256));
        Ok(Self { text: text.to_owned(), pair: Arc::new(pair.ok_or(MalformedKey)?) })
    }

    pub fn expose(&self) -> &str {
        &self.text
    }

    /// Returns the token of the identity `admin` in [`Self::first_policy`].
    pub fn admin_token(&self) -> String {
        new_token(self.derive(ADMIN_LABEL))
    }

    /// Returns the token for `--auth.operator-token-file`, which works whatever `auth.yml` says.
    pub fn operator_token(&self) -> String {
        new_token(self.derive(OPERATOR_LABEL))
    }

    /// Returns the first version of `auth.yml`.
    pub fn first_policy(&self) -> String {
        let hash = TokenHash::of(self.admin_token().as_bytes()).expect("a new token is well-formed");
        let lines = [
            "mode: enforce",
            "identities:",
            "  # The client file has the token of this identity.",
            "  - name: admin",
            &format!("    token_sha256: '{}'", hash.as_str()),
            "    grants: [{roles: [operator]}, {roles: [read, write, admin], tenants: ['*']}]",
        ];
        lines.join("\n") + "\n"
    }

    /// Returns a secret that reveals neither the key nor the secrets of other labels.
    pub(crate) fn derive(&self, label: &str) -> [u8; 32] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.text.as_bytes()), label.as_bytes());
        tag.as_ref().try_into().expect("HMAC-SHA256 has 32 bytes")
    }
}

impl PartialEq for RecoveryKey {
    fn eq(&self, other: &Self) -> bool {
        self.pair.public_key_raw() == other.pair.public_key_raw()
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use pharos_auth::{Mode, Policy};

    use super::*;

    #[test]
    fn the_text_of_a_key_brings_back_its_tokens() {
        let key = RecoveryKey::generate().unwrap();
        let parsed = RecoveryKey::parse(&format!(" {}\n", key.expose())).unwrap();
        assert_eq!((&parsed, parsed.admin_token()), (&key, key.admin_token()));
        assert_ne!(key.admin_token(), key.operator_token());
        assert_ne!(key.admin_token(), RecoveryKey::generate().unwrap().admin_token());
        assert_eq!(RecoveryKey::parse(&checked_text::encode(PREFIX, b"no key")), Err(MalformedKey));
    }

    #[test]
    fn the_first_policy_is_enforced_and_has_an_operator() {
        let policy = Policy::read(&RecoveryKey::generate().unwrap().first_policy()).unwrap().unwrap();
        assert_eq!(policy.mode, Mode::Enforce);
        assert_eq!(Vec::from_iter(policy.identities().map(|identity| identity.is_operator())), [true]);
    }
}
