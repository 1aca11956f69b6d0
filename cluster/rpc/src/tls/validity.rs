//! Extracts the validity period from a certificate.

use pharos_model::TimestampMs;
use pharos_model::der::{Elements, SEQUENCE};
use rustls::pki_types::CertificateDer;

const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// A validity period, inclusive at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub from_ms: TimestampMs,
    pub until_ms: TimestampMs,
}

/// Returns the validity period, or `None` if the certificate is malformed. Parses X.509 only up to that field.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let signed = Elements(Elements(certificate).find(SEQUENCE)?).find(SEQUENCE)?;
    // The validity follows the serial number, the signature algorithm and the issuer.
    let (_, validity) = Elements(signed).filter(|(tag, _)| *tag != VERSION).nth(3)?;
    let mut times = Elements(validity);
    Some(Validity { from_ms: time(times.next()?)?, until_ms: time(times.next()?)? })
}

/// Parses `YYMMDDhhmmssZ`, or the same with a four-digit year.
fn time((tag, text): (u8, &[u8])) -> Option<TimestampMs> {
    let text = std::str::from_utf8(text).ok()?.strip_suffix('Z')?;
    let (year, text) = match tag {
        UTC_TIME => {
            let (year, text) = text.split_at_checked(2)?;
            let year: i64 = year.parse().ok()?;
            (year + if year < 50 { 2000 } else { 1900 }, text)
        }
        GENERALIZED_TIME => {
            let (year, text) = text.split_at_checked(4)?;
            (year.parse().ok()?, text)
        }
        _ => return None,
    };
    let two = |at: usize| text.get(at..at + 2)?.parse::<i64>().ok();
    let seconds = (days(year, two(0)?, two(2)?) * 24 + two(4)?) * 3600 + two(6)? * 60 + two(8)?;
    Some(seconds * 1000)
}

/// Returns the days since 1970-01-01 in the Gregorian calendar. Years are counted from March, so that the leap day
/// comes last.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    year * 365 + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + (month * 153 + 2) / 5 + day
        - 719_469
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
    fn what_is_no_certificate_has_no_validity() {
        let key = KeyPair::generate().expect("a key");
        let whole = CertificateParams::default().self_signed(&key).expect("a certificate");
        for len in 0..100 {
            assert_eq!(validity(&CertificateDer::from(&whole.der()[..len])), None);
        }
    }
}
