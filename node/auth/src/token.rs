//! Access tokens. A token has 256 random bits, so a fast hash is enough to keep it secret.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};

/// The prefix tells a token from a password, and lets secret scanners recognize it.
const PREFIX: &str = "pharos_";
const ENCODED_BYTES: usize = 43;

/// The SHA-256 digest of a token, in lower-case hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TokenHash(String);

/// Returns the token for these random bytes.
pub fn new_token(random: [u8; 32]) -> String {
    format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(random))
}

impl TokenHash {
    /// Hashes a credential, or returns `None` if it does not have the form of a token.
    pub fn of(credential: &[u8]) -> Option<Self> {
        credential.strip_prefix(PREFIX.as_bytes()).filter(|rest| rest.len() == ENCODED_BYTES)?;
        let hash = digest(&SHA256, credential);
        let digits = hash.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        Some(Self(digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()))
    }

    pub(super) fn parse(hex: &str) -> Option<Self> {
        (hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| Self(hex.to_ascii_lowercase()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_matches_the_output_of_sha256sum() {
        let expected = TokenHash::parse("b58b42f3a17b4cbd5d2de7de0707fdc9b61a7901f3f04eba2baf4d26a4573838").unwrap();
        assert_eq!(TokenHash::of(new_token([0; 32]).as_bytes()), Some(expected));
    }

    #[test]
    fn a_password_is_not_a_token() {
        for password in ["", "pharos_", "pharos_secret", &"a".repeat(50)] {
            assert_eq!(TokenHash::of(password.as_bytes()), None, "{password}");
        }
    }
}
