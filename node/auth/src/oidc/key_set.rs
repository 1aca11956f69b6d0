//! Reads a JSON Web Key Set, and verifies signatures with its keys.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;

use super::verified::VerifiedTokens;

/// The first byte of an elliptic curve point that is given by both coordinates.
const UNCOMPRESSED_POINT: u8 = 4;

/// The supported signature algorithms. All are asymmetric, so a published key cannot be used to sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    #[serde(rename = "EdDSA")]
    EdDsa,
}

#[derive(Debug, Default)]
pub(super) struct KeySet {
    keys: Vec<Key>,
    pub verified: VerifiedTokens,
}

#[derive(Debug)]
struct Key {
    id: String,
    /// The only algorithm that the key is for, if the provider names one.
    algorithm: Option<Algorithm>,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Returns `None` if the document is not a key set. Keys for encryption and of unknown kinds are skipped.
    pub(super) fn read(document: &Value) -> Option<Self> {
        let keys = document["keys"].as_array()?.iter().filter_map(Key::read).collect();
        Some(Self { keys, verified: VerifiedTokens::default() })
    }

    pub(super) fn contains(&self, key_id: &str) -> bool {
        self.keys.iter().any(|key| key.id == key_id)
    }

    pub(super) fn verifies(&self, key_id: &str, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        let mut keys =
            self.keys.iter().filter(|key| key.id == key_id && key.algorithm.is_none_or(|it| it == algorithm));
        keys.any(|key| key.public.verifies(algorithm, message, signature))
    }
}

impl Key {
    fn read(jwk: &Value) -> Option<Self> {
        if jwk["use"].as_str().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        // Some providers add padding or leading zeros, although the standard forbids both.
        let bytes = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(jwk[name].as_str()?.trim_end_matches('=')).ok();
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let point = || Some([vec![UNCOMPRESSED_POINT], bytes("x")?, bytes("y")?].concat());
        let public = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => PublicKey::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            ("EC", Some("P-256")) => PublicKey::P256(point()?),
            ("EC", Some("P-384")) => PublicKey::P384(point()?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        Some(Self { id: jwk["kid"].as_str()?.to_owned(), algorithm: Option::deserialize(&jwk["alg"]).ok()?, public })
    }
}

impl PublicKey {
    fn verifies(&self, algorithm: Algorithm, message: &[u8], given: &[u8]) -> bool {
        let on_curve =
            |curve: &'static dyn VerificationAlgorithm, key| UnparsedPublicKey::new(curve, key).verify(message, given);
        let verified = match (self, algorithm) {
            (Self::Rsa(key), Algorithm::Rs256) => key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, given),
            (Self::Rsa(key), Algorithm::Rs384) => key.verify(&signature::RSA_PKCS1_2048_8192_SHA384, message, given),
            (Self::Rsa(key), Algorithm::Rs512) => key.verify(&signature::RSA_PKCS1_2048_8192_SHA512, message, given),
            (Self::Rsa(key), Algorithm::Ps256) => key.verify(&signature::RSA_PSS_2048_8192_SHA256, message, given),
            (Self::Rsa(key), Algorithm::Ps384) => key.verify(&signature::RSA_PSS_2048_8192_SHA384, message, given),
            (Self::Rsa(key), Algorithm::Ps512) => key.verify(&signature::RSA_PSS_2048_8192_SHA512, message, given),
            (Self::P256(key), Algorithm::Es256) => on_curve(&signature::ECDSA_P256_SHA256_FIXED, key),
            (Self::P384(key), Algorithm::Es384) => on_curve(&signature::ECDSA_P384_SHA384_FIXED, key),
            (Self::Ed25519(key), Algorithm::EdDsa) => on_curve(&signature::ED25519, key),
            _ => return false,
        };
        verified.is_ok()
    }
}
