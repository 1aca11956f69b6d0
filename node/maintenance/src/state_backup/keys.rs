//! Encrypts documents with the keys in `--object-store.state-key-file`, using AES-256-GCM.

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::restore_error::RestoreError;

/// The keys of a key file. The first encrypts and all decrypt, so that a key can be rotated.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateKeys(Vec<LessSafeKey>);

impl StateKeys {
    /// Reads a key file. There are no keys without one.
    pub(crate) fn read(file: Option<&Path>) -> Result<Self, RestoreError> {
        let Some(file) = file else { return Ok(Self::default()) };
        let keys = std::fs::read_to_string(file).map_err(|error| error.to_string()).and_then(|text| Self::parse(&text));
        keys.map_err(|reason| RestoreError::KeyFile { path: file.display().to_string(), reason })
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty());
        let key = |(at, line): (usize, &str)| {
            parse_key(line).ok_or_else(|| {
                format!("line {} is not 64 hexadecimal digits: generate a key with `openssl rand -hex 32`", at + 1)
            })
        };
        lines.map(key).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the nonce, the ciphertext and the tag in Base64, or `None` if there is no key. The name is
    /// authenticated, so the result cannot be passed off as another document.
    pub(super) fn encrypt(&self, name: &str, text: &str) -> Result<Option<String>, RestoreError> {
        let Some(key) = self.0.first() else { return Ok(None) };
        let mut nonce = [0; NONCE_LEN];
        let mut sealed = text.as_bytes().to_vec();
        getrandom::fill(&mut nonce).map_err(|_| RestoreError::Entropy)?;
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(name), &mut sealed)
            .expect("a document is far below the length limit of AES-GCM");
        Ok(Some(BASE64_STANDARD.encode([&nonce[..], &sealed].concat())))
    }

    /// Returns `None` if none of the keys has encrypted this text under this name.
    pub(super) fn decrypt(&self, name: &str, encrypted: &str) -> Option<String> {
        let bytes = BASE64_STANDARD.decode(encrypted).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>()?;
        self.0.iter().find_map(|key| {
            let mut sealed = sealed.to_vec();
            let text = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(name), &mut sealed).ok()?;
            String::from_utf8(text.to_vec()).ok()
        })
    }
}

fn parse_key(line: &str) -> Option<LessSafeKey> {
    let digits: Vec<u32> = line.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let bytes: Vec<u8> = pairs.iter().map(|[high, low]| (high * 16 + low) as u8).collect();
    UnboundKey::new(&AES_256_GCM, &bytes).ok().map(LessSafeKey::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_decrypted_only_by_its_key_and_under_its_name() {
        let old = "a1".repeat(32);
        let new = "B2".repeat(32);
        let keys = |text: &str| StateKeys::parse(text).unwrap();
        let encrypted = keys(&old).encrypt("a.yml", "password: x").unwrap().unwrap();
        assert_eq!(keys(&format!("{new}\n\n{old}\n")).decrypt("a.yml", &encrypted).unwrap(), "password: x");
        assert_eq!(keys(&new).decrypt("a.yml", &encrypted), None);
        assert_eq!(keys(&old).decrypt("b.yml", &encrypted), None);
        assert_eq!(keys(&old).decrypt("a.yml", "AAAA"), None);
        assert_ne!(keys(&old).encrypt("a.yml", "password: x").unwrap().unwrap(), encrypted, "nonces are random");
    }

    #[test]
    fn an_invalid_key_is_reported_by_its_line_and_not_shown() {
        for line in ["a1".repeat(31), "a".repeat(65), "zz".repeat(32)] {
            let error = StateKeys::parse(&format!("\n{line}")).unwrap_err();
            assert!(error.starts_with("line 2 is not") && !error.contains(&line), "{error}");
        }
    }
}
