//! The names in a certificate's `subjectAltName` extension.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use x509_parser::extensions::GeneralName;

/// Returns the DNS names, email addresses, IP addresses and URIs of a certificate, or `None` if it has no such
/// extension or cannot be parsed.
pub(super) fn alternative_names(certificate: &[u8]) -> Option<Vec<String>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let extension = parsed.subject_alternative_name().ok()??;
    let names = extension.value.general_names.iter().filter_map(|name| match *name {
        GeneralName::RFC822Name(name) | GeneralName::DNSName(name) | GeneralName::URI(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => ip(bytes).map(|ip| ip.to_canonical().to_string()),
        _ => None,
    });
    Some(names.collect())
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(|bytes| Ipv4Addr::from(bytes).into());
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(|bytes| Ipv6Addr::from(bytes).into())).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, SanType};

    use super::*;

    #[test]
    fn names_of_every_kind_are_read() {
        let names = ["one.example", "10.0.0.1", "::1"].map(str::to_owned);
        let mut params = CertificateParams::new(names.to_vec()).unwrap();
        params.subject_alt_names.push(SanType::Rfc822Name("ann@example.org".try_into().unwrap()));
        params.subject_alt_names.push(SanType::URI("spiffe://a/b".try_into().unwrap()));
        // A long name, so that lengths have more than one byte.
        let long = format!("{}.example", "a.".repeat(100));
        params.subject_alt_names.push(SanType::DnsName(long.clone().try_into().unwrap()));
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let expected = ["one.example", "10.0.0.1", "::1", "ann@example.org", "spiffe://a/b", &long];
        assert_eq!(alternative_names(certificate.der()).unwrap(), expected);
        for end in 0..certificate.der().len() {
            assert_eq!(alternative_names(&certificate.der()[..end]), None, "{end}");
        }
    }

    #[test]
    fn a_certificate_may_have_no_names() {
        let certificate =
            CertificateParams::new(Vec::new()).unwrap().self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert_eq!(alternative_names(certificate.der()), None);
    }
}
