//! Splits a signed JSON Web Token into its parts. Nothing here is verified yet.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize as _;
use serde_json::Value;

use super::key_set::Algorithm;

/// Bounds the parsing that an unauthenticated client can cause.
const JWT_BYTES_MAX: usize = 32 << 10;
const MALFORMED: &str = "it is malformed";

pub(super) struct Jwt<'a> {
    pub algorithm: Algorithm,
    pub key_id: String,
    pub claims: Value,
    /// The text that the signature covers.
    pub signed: &'a str,
    pub signature: Vec<u8>,
}

/// Returns whether a bearer token has the three parts of a signed JWT.
pub fn is_jwt(token: &str) -> bool {
    token.splitn(4, '.').count() == 3
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, &'static str> {
        if token.len() > JWT_BYTES_MAX {
            return Err("it is longer than 32 KiB");
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let header = json(header)?;
        if header.get("crit").is_some() {
            return Err("it requires an extension (crit)");
        }
        Ok(Self {
            algorithm: Algorithm::deserialize(&header["alg"]).map_err(|_| "its algorithm is not supported")?,
            key_id: header["kid"].as_str().ok_or("it names no signing key (kid)")?.to_owned(),
            claims: json(claims)?,
            signed,
            signature: bytes(signature)?,
        })
    }
}

fn json(part: &str) -> Result<Value, &'static str> {
    serde_json::from_slice(&bytes(part)?).map_err(|_| MALFORMED)
}

fn bytes(part: &str) -> Result<Vec<u8>, &'static str> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED)
}
