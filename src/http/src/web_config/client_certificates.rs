//! Client certificate verification, according to Go's `ClientAuthType` and the names in `client_allowed_sans`.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};

use super::alternative_names::alternative_names;

/// The values of `client_auth_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientAuth {
    NoClientCert,
    /// A certificate is requested, but neither required nor verified.
    RequestClientCert,
    /// A certificate is required, but not verified.
    RequireAnyClientCert,
    VerifyClientCertIfGiven,
    RequireAndVerifyClientCert,
}

impl ClientAuth {
    pub(super) fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "" | "NoClientCert" => Self::NoClientCert,
            "RequestClientCert" => Self::RequestClientCert,
            "RequireAnyClientCert" | "RequireClientCert" => Self::RequireAnyClientCert,
            "VerifyClientCertIfGiven" => Self::VerifyClientCertIfGiven,
            "RequireAndVerifyClientCert" => Self::RequireAndVerifyClientCert,
            _ => return None,
        })
    }

    pub(super) fn is_verified(self) -> bool {
        matches!(self, Self::VerifyClientCertIfGiven | Self::RequireAndVerifyClientCert)
    }
}

/// The verifier of client certificates.
#[derive(Debug)]
pub(super) struct ClientCertificates {
    is_mandatory: bool,
    verification: Verification,
    allowed_sans: Option<Vec<String>>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
enum Verification {
    None,
    /// The certificate must be signed by a CA or be one of the CA certificates itself, because operators often list a
    /// self-signed certificate as its own CA.
    Signed {
        verifier: Arc<dyn ClientCertVerifier>,
        roots: Vec<CertificateDer<'static>>,
    },
    /// There is no CA, so every certificate is rejected.
    NoRoots,
}

impl ClientCertificates {
    /// Creates a verifier. Without `roots`, the system's CAs are used.
    pub(super) fn new(
        client_auth: ClientAuth,
        roots: Option<Vec<CertificateDer<'static>>>,
        allowed_sans: Option<Vec<String>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let is_required =
            matches!(client_auth, ClientAuth::RequireAnyClientCert | ClientAuth::RequireAndVerifyClientCert);
        let verification = if client_auth.is_verified() { verification(roots, provider)? } else { Verification::None };
        Ok(Self {
            // A client without a certificate cannot have any of the allowed names.
            is_mandatory: is_required || allowed_sans.is_some(),
            verification,
            allowed_sans,
            algorithms: provider.signature_verification_algorithms,
        })
    }
}

fn verification(
    roots: Option<Vec<CertificateDer<'static>>>,
    provider: &Arc<CryptoProvider>,
) -> Result<Verification, String> {
    let roots = roots.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(roots.iter().cloned());
    if store.is_empty() {
        return Ok(Verification::NoRoots);
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(store), provider.clone()).build();
    Ok(Verification::Signed { verifier: verifier.map_err(|error| error.to_string())?, roots })
}

impl ClientCertVerifier for ClientCertificates {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.verification {
            Verification::Signed { verifier, .. } => verifier.root_hint_subjects(),
            Verification::None | Verification::NoRoots => &[],
        }
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match &self.verification {
            Verification::None => {}
            Verification::NoRoots => return Err(CertificateError::UnknownIssuer.into()),
            Verification::Signed { verifier, roots } => {
                match verifier.verify_client_cert(end_entity, intermediates, now) {
                    Err(error) if !(is_authority(&error) && roots.contains(end_entity)) => return Err(error),
                    _ => {}
                }
            }
        }

        if let Some(allowed) = &self.allowed_sans
            && !alternative_names(end_entity).iter().flatten().any(|name| allowed.contains(name))
        {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }

        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns whether a certificate was rejected only because it is a CA certificate. That check runs after the validity
/// period has been checked.
fn is_authority(error: &rustls::Error) -> bool {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) => {
            other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, SanType};

    use super::*;

    fn certificate(names: &[&str], is_ca: bool) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>()).unwrap();
        params.subject_alt_names.push(SanType::Rfc822Name("ann@example.org".try_into().unwrap()));
        if is_ca {
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn verdict(
        client_auth: ClientAuth,
        roots: &CertificateDer<'static>,
        sans: Option<&str>,
        shown: &CertificateDer<'_>,
    ) -> bool {
        let provider = Arc::new(pharos_http_client::crypto_provider());
        let sans = sans.map(|name| vec![name.to_owned()]);
        let certificates = ClientCertificates::new(client_auth, Some(vec![roots.clone()]), sans, &provider).unwrap();
        certificates.verify_client_cert(shown, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn a_self_signed_certificate_may_be_its_own_authority() {
        for is_ca in [false, true] {
            let known = certificate(&["a"], is_ca);
            let other = certificate(&["a"], is_ca);
            for client_auth in [ClientAuth::VerifyClientCertIfGiven, ClientAuth::RequireAndVerifyClientCert] {
                assert!(verdict(client_auth, &known, None, &known));
                assert!(!verdict(client_auth, &known, None, &other));
            }
            assert!(verdict(ClientAuth::RequireAnyClientCert, &known, None, &other), "it is not verified");
        }
    }

    #[test]
    fn a_certificate_needs_one_of_the_allowed_names() {
        let shown = certificate(&["one.example", "10.0.0.1"], false);
        for (name, allowed) in
            [("one.example", true), ("10.0.0.1", true), ("ann@example.org", true), ("example", false), ("*", false)]
        {
            assert_eq!(verdict(ClientAuth::RequireAndVerifyClientCert, &shown, Some(name), &shown), allowed, "{name}");
            assert_eq!(verdict(ClientAuth::RequestClientCert, &shown, Some(name), &shown), allowed, "{name}");
        }
    }

    #[test]
    fn who_has_to_show_a_certificate_follows_from_the_type_and_the_names() {
        let provider = Arc::new(pharos_http_client::crypto_provider());
        let is_mandatory = |text: &str, sans: Option<Vec<String>>| {
            let client_auth = ClientAuth::parse(text).unwrap();
            ClientCertificates::new(client_auth, None, sans, &provider).unwrap().client_auth_mandatory()
        };
        assert!(!is_mandatory("RequestClientCert", None) && !is_mandatory("VerifyClientCertIfGiven", None));
        assert!(is_mandatory("RequireClientCert", None) && is_mandatory("RequireAndVerifyClientCert", None));
        assert!(is_mandatory("VerifyClientCertIfGiven", Some(vec!["a".into()])));
    }
}
