//! Datagram keys, derived from the cluster's secret and its id. Datagrams of another cluster therefore fail to decrypt,
//! even if it uses the same secret.
//!
//! Each process encrypts with its own key, derived from the cluster key. A counter is therefore sufficient as the
//! nonce: no two processes use the same key and nonce.

use std::fmt;

use pharos_model::NodeId;
use ring::aead::{CHACHA20_POLY1305, LessSafeKey, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};

/// Minimum length of a secret. Passwords that people make up are shorter, and can be brute-forced from one captured
/// datagram.
pub const SECRET_BYTES_MIN: usize = 32;
/// Maximum number of secrets in use at the same time.
pub const SECRETS_MAX: usize = 8;

/// Length of a key id, which identifies a key without revealing it.
pub(super) const KEY_ID_BYTES: usize = 4;
pub(super) type KeyId = [u8; KEY_ID_BYTES];

const ID_LABEL: &[u8] = b"pharos gossip 1 key id";
const PROCESS_LABEL: &[u8] = b"pharos gossip 1 process";
/// Placeholder for clusters without a secret. It is too short to equal a real secret.
const NO_SECRET: &[u8] = b"no secret";

/// The secrets that all nodes of a cluster share, newest first. The first is used to encrypt; all are accepted for
/// decryption.
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets(Vec<Vec<u8>>);

/// The reason why the content of a secret file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    #[error(
        "the file contains no secret: generate one with `openssl rand -hex 32`, the same for all nodes of the cluster"
    )]
    Empty,
    #[error(
        "the secret in line {line} has {bytes} bytes, it needs at least {SECRET_BYTES_MIN}: make one with `openssl rand -hex 32`, the \
         same for all nodes of the cluster"
    )]
    Short { line: usize, bytes: usize },
    #[error(
        "the file contains {secrets} secrets, the limit is {SECRETS_MAX}: remove those that are no longer the first one on any node"
    )]
    TooMany { secrets: usize },
}

impl Secrets {
    /// Parses one secret per line. Surrounding whitespace, empty lines and lines that start with `#` are ignored.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let lines = (1..).zip(text.lines().map(str::trim));
        let given: Vec<(usize, &str)> = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
        if let Some((line, secret)) = given.iter().find(|(_, secret)| secret.len() < SECRET_BYTES_MIN) {
            return Err(SecretError::Short { line: *line, bytes: secret.len() });
        }
        match given.len() {
            0 => Err(SecretError::Empty),
            secrets if secrets > SECRETS_MAX => Err(SecretError::TooMany { secrets }),
            _ => Ok(Self(given.into_iter().map(|(_, secret)| secret.as_bytes().to_vec()).collect())),
        }
    }

    /// Returns the placeholder for trusted networks. Keys are then derived from the cluster id alone, which is not
    /// secret.
    pub fn none() -> Self {
        Self(vec![NO_SECRET.to_vec()])
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secrets({})", self.0.len())
    }
}

/// A cluster's keys, one per secret.
pub struct Keys(Vec<Key>);

/// The key derived from one secret.
pub(super) struct Key {
    pub(super) id: KeyId,
    root: Prk,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys({})", self.0.len())
    }
}

impl Keys {
    /// Derives the keys for the cluster with the id `cluster`.
    pub fn new(secrets: &Secrets, cluster: &str) -> Self {
        let salt = Salt::new(HKDF_SHA256, cluster.as_bytes());
        Self(secrets.0.iter().map(|secret| Key::new(salt.extract(secret))).collect())
    }

    pub(super) fn sealing(&self) -> &Key {
        &self.0[0]
    }

    pub(super) fn get(&self, id: KeyId) -> Option<&Key> {
        self.0.iter().find(|key| key.id == id)
    }
}

impl Key {
    fn new(root: Prk) -> Self {
        let mut id = KeyId::default();
        let filled = root.expand(&[ID_LABEL], IdBytes).and_then(|expanded| expanded.fill(&mut id));
        filled.expect("so few bytes can be made of any key");
        Self { id, root }
    }

    /// Derives the key with which one process of `node` encrypts its datagrams.
    pub(super) fn of_process(&self, node: NodeId, process: u64) -> LessSafeKey {
        let node = node.0.to_le_bytes();
        let process = process.to_le_bytes();
        let info = [PROCESS_LABEL, &node, &process];
        let expanded = self.root.expand(&info, &CHACHA20_POLY1305).expect("so few bytes can be made of any key");
        LessSafeKey::new(UnboundKey::from(expanded))
    }
}

struct IdBytes;

impl KeyType for IdBytes {
    fn len(&self) -> usize {
        KEY_ID_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn a_secret_is_a_line_of_at_least_32_bytes() {
        let text = format!("# the new one\n  {LONG} \r\n\n{LONG}2\n");
        assert_eq!(Secrets::parse(&text), Ok(Secrets(vec![LONG.into(), format!("{LONG}2").into()])));
        for empty in ["", "\n \n", "# nothing\n"] {
            assert_eq!(Secrets::parse(empty), Err(SecretError::Empty));
        }
        assert_eq!(Secrets::parse(&format!("\n{}", &LONG[1..])), Err(SecretError::Short { line: 2, bytes: 31 }));
        assert_eq!(Secrets::parse(&format!("{LONG}\n").repeat(9)), Err(SecretError::TooMany { secrets: 9 }));
        let message = Secrets::parse("short").unwrap_err().to_string();
        assert!(message.contains("openssl rand -hex 32"), "{message}");
    }

    #[test]
    fn keys_differ_by_secret_and_by_cluster_and_are_not_shown() {
        let one = Secrets::parse(LONG).unwrap();
        let other = Secrets::parse(&format!("{LONG}2")).unwrap();
        let id = |secrets: &Secrets, cluster: &str| Keys::new(secrets, cluster).sealing().id;
        let all = [id(&one, "a"), id(&other, "a"), id(&one, "b"), id(&Secrets::none(), "a"), id(&Secrets::none(), "b")];
        let different: std::collections::BTreeSet<KeyId> = all.into_iter().collect();
        assert_eq!(different.len(), all.len());
        assert!(!format!("{one:?}").contains(LONG));
    }
}
