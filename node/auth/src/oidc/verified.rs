//! Remembers the tokens whose signatures a key set has verified, because verifying costs more than a small write.
//!
//! Only the signature is remembered. The claims are checked for every request, so a token still expires on time. The
//! entries belong to one key set and are dropped with it, so a withdrawn key vouches for no token.

use std::collections::HashSet;

use parking_lot::RwLock;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

/// Maximum number of remembered tokens, which take about half a megabyte.
const TOKENS_MAX: usize = 10_000;

/// The SHA-256 digests of tokens with valid signatures.
#[derive(Debug, Default)]
pub(super) struct VerifiedTokens(RwLock<HashSet<[u8; SHA256_OUTPUT_LEN]>>);

impl VerifiedTokens {
    /// Returns whether the signature of `token` is valid. `verify` is called unless it is known to be.
    pub(super) fn check(&self, token: &str, verify: impl FnOnce() -> bool) -> bool {
        let hash = digest(&SHA256, token.as_bytes()).as_ref().try_into().expect("the length of SHA-256 is fixed");
        if self.0.read().contains(&hash) {
            return true;
        }
        if !verify() {
            return false;
        }
        let mut hashes = self.0.write();
        // Starting over costs each token in use one more verification, and needs no bookkeeping on a hit.
        if hashes.len() >= TOKENS_MAX {
            hashes.clear();
        }
        hashes.insert(hash);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_signature_is_remembered() {
        let tokens = VerifiedTokens::default();
        assert!(tokens.check("valid", || true));
        assert!(tokens.check("valid", || panic!("the signature is verified again")));
        for _ in 0..2 {
            assert!(!tokens.check("forged", || false));
        }
        assert_eq!(tokens.0.read().len(), 1);
    }

    #[test]
    fn the_number_of_remembered_tokens_is_bounded() {
        let tokens = VerifiedTokens::default();
        for number in 0..=TOKENS_MAX {
            assert!(tokens.check(&number.to_string(), || true));
            assert!(tokens.0.read().len() <= TOKENS_MAX);
        }
        assert!(tokens.check(&TOKENS_MAX.to_string(), || panic!("the newest token is not remembered")));
    }
}
