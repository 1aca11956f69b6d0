//! Issues the certificates of the authority and of nodes. They have the extensions that strict clients, such as Python's,
//! require.

use std::time::Duration;

use pharos_model::TimestampMs;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SerialNumber, SignatureAlgorithm, date_time_ymd,
};
use ring::digest::{SHA256, digest};

/// What the certificate of a node says.
#[derive(Clone, Debug)]
pub struct CertificateRequest {
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    pub lifetime: Duration,
}

/// Returns whether a certificate must be replaced. Two thirds of its lifetime are left for a renewal that fails.
pub fn is_renewal_due(issued_ms: TimestampMs, now_ms: TimestampMs, lifetime: Duration) -> bool {
    // The time is negative after the clock has been set back.
    !u128::try_from(now_ms.saturating_sub(issued_ms)).is_ok_and(|age_ms| age_ms < lifetime.as_millis() / 3)
}

/// Returns the certificate of the authority in PEM. All certificates of one key are interchangeable.
pub(crate) fn of_authority(authority: &KeyPair) -> Result<String, rcgen::Error> {
    Ok(authority_params(authority.public_key_raw()).self_signed(authority)?.pem())
}

/// Returns a certificate in PEM that makes a client trust the authority with this public key.
pub(crate) fn trust_anchor(public_key: &[u8]) -> Result<String, rcgen::Error> {
    // Only the name and the key of a trust anchor count, so any key may sign it.
    let params = authority_params(public_key);
    let signer = Issuer::from_params(&params, KeyPair::generate()?);
    Ok(params.signed_by(&PublicKey(public_key), &signer)?.pem())
}

/// Returns the certificate of a node in PEM, for both its cluster port and its web port.
pub(crate) fn of_node(
    authority: &KeyPair,
    node: &KeyPair,
    request: &CertificateRequest,
    now_ms: TimestampMs,
) -> Result<String, rcgen::Error> {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(now_ms.unsigned_abs());
    // Browsers reject two certificates with the same serial number.
    let unique = digest(&SHA256, &[node.public_key_raw(), &now_ms.to_be_bytes()[..]].concat());

    let mut params = CertificateParams::new(request.hosts.clone())?;
    params.distinguished_name = common_name("Pharos node".to_owned());
    params.serial_number = Some(SerialNumber::from_slice(&unique.as_ref()[..16]));
    // The early start allows for peers whose clocks are behind.
    params.not_before = now - request.lifetime / 2;
    params.not_after = now + request.lifetime;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;

    let issuer = Issuer::new(authority_params(authority.public_key_raw()), authority);
    Ok(params.signed_by(node, &issuer)?.pem())
}

/// The authority outlives any cluster, because its expiry would lock out all nodes and clients at once.
fn authority_params(public_key: &[u8]) -> CertificateParams {
    let hash = digest(&SHA256, public_key);
    let id = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));

    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(format!("Pharos authority {id:016x}"));
    params.not_before = date_time_ymd(2000, 1, 1);
    params.not_after = date_time_ymd(2200, 1, 1);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn common_name(name: String) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// An uncompressed point on the curve P-256.
struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_after_a_third_of_its_lifetime_or_when_the_clock_goes_back() {
        let is_due = |now_ms| is_renewal_due(100_000, now_ms, Duration::from_secs(90));
        assert_eq!([99_999, 100_000, 129_999, 130_000].map(is_due), [true, false, false, true]);
    }
}
