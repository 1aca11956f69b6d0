//! The validity period of a certificate, which rustls checks but does not expose.

use pharos_model::TimestampMs;
use rustls::pki_types::CertificateDer;

/// A validity period. Both ends are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub from_ms: TimestampMs,
    pub until_ms: TimestampMs,
}

impl Validity {
    /// Returns the period of the certificate that expires first. Certificates that cannot be parsed are skipped.
    pub fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        chain.iter().filter_map(validity).min_by_key(|period| period.until_ms)
    }
}

/// Returns the certificate's validity period, or `None` if the certificate cannot be parsed.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let period = parsed.validity();
    Some(Validity { from_ms: period.not_before.timestamp() * 1000, until_ms: period.not_after.timestamp() * 1000 })
}

/// Returns the period of the first to expire of the authorities behind a certificate chain. Of several versions of its root,
/// the one that is valid the longest counts.
pub(super) fn of_authorities(chain: &[CertificateDer<'_>], roots: &[CertificateDer<'_>]) -> Option<Validity> {
    let (_, last) = x509_parser::parse_x509_certificate(chain.last()?).ok()?;
    let is_issuer = |root: &&CertificateDer<'_>| {
        x509_parser::parse_x509_certificate(root)
            .is_ok_and(|(_, root)| root.subject().as_raw() == last.issuer().as_raw())
    };
    let of_root = roots.iter().filter(is_issuer).filter_map(validity).max_by_key(|period| period.until_ms);
    Validity::of_chain(&chain[1..]).into_iter().chain(of_root).min_by_key(|period| period.until_ms)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn the_validity_of_a_certificate_is_read() {
        let key = KeyPair::generate().expect("a key");
        // Years from 2050 on are encoded as GeneralizedTime.
        for (until, seconds) in
            [((2031, 2, 28), 1_930_003_200), ((2050, 1, 1), 2_524_608_000), ((2096, 2, 29), 3_981_312_000)]
        {
            let mut params = CertificateParams::new(vec!["a".to_owned()]).expect("a name");
            params.not_before = date_time_ymd(1999, 12, 31);
            params.not_after = date_time_ymd(until.0, until.1, until.2);
            let certificate = params.self_signed(&key).expect("a certificate");
            let expected = Validity { from_ms: 946_598_400_000, until_ms: seconds * 1000 };
            assert_eq!(validity(certificate.der()), Some(expected));
        }
    }

    #[test]
    fn a_truncated_certificate_has_no_validity() {
        let key = KeyPair::generate().expect("a key");
        let whole = CertificateParams::default().self_signed(&key).expect("a certificate");
        for len in 0..100 {
            assert_eq!(validity(&CertificateDer::from(&whole.der()[..len])), None);
        }
    }
}
