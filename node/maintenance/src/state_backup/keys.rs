//! Encrypts documents with AES-256-GCM. The keys are those in `--object-store.state-key-file`, followed by one for each
//! gossip secret. The first encrypts and all decrypt, so that a key can be rotated, and a key file can be added later.

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use pharos_gossip::Secrets;
use pharos_replica::config::NodeConfig;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{digest, hmac};

use crate::restore_error::RestoreError;

/// Separates the derived key from the keys of gossip. Stored backups depend on this text.
const DERIVATION_LABEL: &[u8] = b"pharos state backup 1";

/// The files that the keys of a backup come from.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyFiles<'a> {
    pub state_key: Option<&'a Path>,
    pub gossip_secret: Option<&'a Path>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct StateKeys {
    keys: Vec<Key>,
    /// An empty key file says that the operator has given up on the documents that cannot be decrypted.
    pub(crate) has_empty_key_file: bool,
}

#[derive(Clone, Debug)]
struct Key {
    cipher: LessSafeKey,
    id: KeyId,
}

/// A digest that tells keys apart without revealing them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyId(Vec<u8>);

impl<'a> KeyFiles<'a> {
    pub(crate) fn of_node(config: &'a NodeConfig) -> Self {
        let gossip_secret = config.cluster.as_ref().and_then(|cluster| cluster.gossip_secret.as_deref());
        Self { state_key: config.state_key_file.as_deref(), gossip_secret }
    }

    pub(crate) fn is_given(self) -> bool {
        self.state_key.or(self.gossip_secret).is_some()
    }
}

impl StateKeys {
    /// There are no keys without a file.
    pub(crate) fn read(files: KeyFiles<'_>) -> Result<Self, RestoreError> {
        let text_of = |file: &Path| std::fs::read_to_string(file).map_err(|error| error.to_string());

        let mut all = Self::default();
        if let Some(file) = files.state_key {
            let parsed = text_of(file).and_then(|text| Self::parse(&text));
            all = parsed.map_err(|reason| RestoreError::KeyFile { path: file.display().to_string(), reason })?;
        }

        if let Some(file) = files.gossip_secret {
            let derived = text_of(file).and_then(|text| derive_keys(&text));
            let unusable = |reason| RestoreError::GossipSecretFile { path: file.display().to_string(), reason };
            all.keys.extend(derived.map_err(unusable)?);
        }
        Ok(all)
    }

    /// Parses a key file.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty());
        let key = |(at, line): (usize, &str)| {
            parse_key(line).ok_or_else(|| {
                format!("line {} is not 64 hexadecimal digits: generate a key with `openssl rand -hex 32`", at + 1)
            })
        };
        let keys = lines.map(key).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { has_empty_key_file: keys.is_empty(), keys })
    }

    /// Identifies the key that encrypts.
    pub(super) fn first_id(&self) -> Option<KeyId> {
        self.keys.first().map(|key| key.id.clone())
    }

    /// Returns the nonce, the ciphertext and the tag in Base64, or `None` if there is no key. The name is
    /// authenticated, so the result cannot be passed off as another document.
    pub(super) fn encrypt(&self, name: &str, text: &str) -> Result<Option<String>, RestoreError> {
        let Some(key) = self.keys.first() else { return Ok(None) };
        let mut nonce = [0; NONCE_LEN];
        let mut sealed = text.as_bytes().to_vec();
        getrandom::fill(&mut nonce).map_err(|_| RestoreError::Entropy)?;
        key.cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(name), &mut sealed)
            .expect("a document is far below the length limit of AES-GCM");
        Ok(Some(BASE64_STANDARD.encode([&nonce[..], &sealed].concat())))
    }

    /// Returns `None` if none of the keys has encrypted this text under this name.
    pub(super) fn decrypt(&self, name: &str, encrypted: &str) -> Option<String> {
        let bytes = BASE64_STANDARD.decode(encrypted).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>()?;
        self.keys.iter().find_map(|Key { cipher, .. }| {
            let mut sealed = sealed.to_vec();
            let text = cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(name), &mut sealed).ok()?;
            String::from_utf8(text.to_vec()).ok()
        })
    }
}

impl Key {
    /// Returns `None` unless there are 32 bytes.
    fn new(bytes: &[u8]) -> Option<Self> {
        let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, bytes).ok()?);
        Some(Self { cipher, id: KeyId(digest::digest(&digest::SHA256, bytes).as_ref().to_vec()) })
    }
}

/// Returns a key for each secret in a file of gossip secrets. The ID of the cluster has no part in it, because a restore
/// changes that.
fn derive_keys(text: &str) -> Result<Vec<Key>, String> {
    Secrets::parse(text).map_err(|error| error.to_string())?;

    let derive = |secret: &str| {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), DERIVATION_LABEL);
        Key::new(tag.as_ref()).expect("HMAC-SHA256 has the length of a key")
    };
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(derive).collect())
}

fn parse_key(line: &str) -> Option<Key> {
    let digits: Vec<u32> = line.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let bytes: Vec<u8> = pairs.iter().map(|[high, low]| (high * 16 + low) as u8).collect();
    Key::new(&bytes)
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

    const SECRET: &str = "a secret of more than 32 characters";
    /// The output of the command in `docs/format/state.md`.
    const DERIVED: &str = "456c6624568fd55b2335f4f0a91512b0b495a92b360c6c4e20832bce47237f28";

    fn read(state_key: Option<&str>, gossip_secret: &str) -> Result<StateKeys, RestoreError> {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let state_key = state_key.map(|text| write("key", text));
        let gossip_secret = write("secret", gossip_secret);
        StateKeys::read(KeyFiles { state_key: state_key.as_deref(), gossip_secret: Some(&gossip_secret) })
    }

    #[test]
    fn the_first_gossip_secret_encrypts_and_all_decrypt() {
        let keys = read(None, &format!("# The only secret\n\n {SECRET} \n")).unwrap();
        let encrypted = keys.encrypt("a.yml", "x").unwrap().unwrap();
        assert_eq!(StateKeys::parse(DERIVED).unwrap().decrypt("a.yml", &encrypted).unwrap(), "x");

        let new = "n".repeat(32);
        assert_eq!(read(None, &format!("{SECRET}\n{new}")).unwrap().first_id(), keys.first_id());
        let rotated = read(None, &format!("{new}\n{SECRET}")).unwrap();
        assert_ne!(rotated.first_id(), keys.first_id());
        assert_eq!(rotated.decrypt("a.yml", &encrypted).unwrap(), "x");
        assert_eq!(read(None, &new).unwrap().decrypt("a.yml", &encrypted), None);
        assert!(matches!(read(None, "short"), Err(RestoreError::GossipSecretFile { .. })));
    }

    #[test]
    fn a_key_file_goes_before_the_gossip_secret_unless_it_is_empty() {
        let key = "a1".repeat(32);
        let derived = read(None, SECRET).unwrap();
        let both = read(Some(&key), SECRET).unwrap();
        assert_eq!(both.first_id(), StateKeys::parse(&key).unwrap().first_id());
        assert_eq!(both.decrypt("a.yml", &derived.encrypt("a.yml", "x").unwrap().unwrap()).unwrap(), "x");

        let empty = read(Some(""), SECRET).unwrap();
        assert_eq!(empty.first_id(), derived.first_id());
        assert_eq!([derived, both, empty].map(|keys| keys.has_empty_key_file), [false, false, true]);
    }

    #[test]
    fn an_invalid_key_is_reported_by_its_line_and_not_shown() {
        for line in ["a1".repeat(31), "a".repeat(65), "zz".repeat(32)] {
            let error = StateKeys::parse(&format!("\n{line}")).unwrap_err();
            assert!(error.starts_with("line 2 is not") && !error.contains(&line), "{error}");
        }
    }
}
