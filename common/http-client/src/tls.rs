//! Implements `tls_config`: custom root certificates, a client certificate, a different server name, or no
//! verification. TLS versions before 1.2 are never negotiated. A configured server name is sent to the server (SNI)
//! and used to verify its certificate.
//!
//! Certificates are verified as in Go, which is more lenient than rustls with certificates from `openssl req -x509` and
//! similar tools.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use pharos_config::http::{TlsConfig, TlsVersion};
use pharos_fs::ConfigFiles;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, InconsistentKeys, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
};

use super::ClientError;

/// The system's trusted root certificates, loaded once per process.
static SYSTEM_ROOTS: LazyLock<Trusted> = LazyLock::new(|| {
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!(%error, "cannot read a system root certificate");
    }
    Trusted::new(found.certs)
});

/// Certificates that are trusted both as issuers and as a server's own certificate.
#[derive(Clone)]
struct Trusted {
    roots: Arc<RootCertStore>,
    own: Arc<[CertificateDer<'static>]>,
}

impl Trusted {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { roots: Arc::new(roots), own: certificates.into() }
    }
}

pub(super) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(crypto_provider()));

/// Returns the cryptography for TLS.
#[expect(deprecated, reason = "`object_store` needs ring, and AWS-LC would add a second, large C library to the build")]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Builds a TLS client configuration for protocols other than HTTP. Certificate files are read once, by this call.
pub fn tls_client(config: &TlsConfig, fs: &Arc<dyn ConfigFiles>) -> Result<ClientConfig, ClientError> {
    let material = TlsMaterial::new(config.clone(), fs.clone());
    let mut client = material.load()?.client_config(false)?;
    client.alpn_protocols.clear();
    Ok(client)
}

/// Builds a TLS client configuration that trusts only the certificates in a PEM file.
pub fn tls_client_trusting(ca_file: &str, fs: &Arc<dyn ConfigFiles>) -> Result<ClientConfig, ClientError> {
    tls_client(&TlsConfig { ca_file: ca_file.to_owned(), ..TlsConfig::default() }, fs)
}

/// A `tls_config` and the file system that holds its files.
#[derive(Debug)]
pub(super) struct TlsMaterial {
    config: TlsConfig,
    fs: Arc<dyn ConfigFiles>,
}

/// The current contents of the certificates and the key. It must not be printed, because it holds the private key.
pub(super) struct TlsFiles<'a> {
    config: &'a TlsConfig,
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
    /// A hash that changes when any of the files changes.
    pub(super) fingerprint: u128,
}

impl TlsMaterial {
    pub(super) fn new(config: TlsConfig, fs: Arc<dyn ConfigFiles>) -> Self {
        Self { config, fs }
    }

    pub(super) fn has_files(&self) -> bool {
        [&self.config.ca_file, &self.config.cert_file, &self.config.key_file].iter().any(|file| !file.is_empty())
    }

    pub(super) fn load(&self) -> Result<TlsFiles<'_>, ClientError> {
        let config = &self.config;
        let ca = self.text("CA cert", &config.ca, &config.ca_file)?;
        let cert = self.text("client cert", &config.cert, &config.cert_file)?;
        let key = self.text("client key", config.key.expose(), &config.key_file)?;
        let fingerprint = twox_hash::XxHash3_128::oneshot(&[&ca[..], b"\0", &cert, b"\0", &key].concat());
        Ok(TlsFiles { config, ca, cert, key, fingerprint })
    }

    fn text(&self, what: &str, inline: &str, file: &str) -> Result<Vec<u8>, ClientError> {
        if file.is_empty() {
            return Ok(inline.as_bytes().to_vec());
        }
        let read = self.fs.read(Path::new(file));
        read.map_err(|e| ClientError::Certificate { what: format!("{what} {file}"), problem: e.to_string() })
    }
}

impl TlsFiles<'_> {
    pub(super) fn client_config(&self, enable_http2: bool) -> Result<ClientConfig, ClientError> {
        let unusable = |what: &str, problem: String| ClientError::Certificate { what: what.into(), problem };
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&self.versions())
            .map_err(|e| unusable("TLS versions", e.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.trust()?));
        let mut config = match self.cert.is_empty() {
            true => builder.with_no_client_auth(),
            false => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.client_cert()?))),
        };
        if enable_http2 {
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        } else {
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
        }
        Ok(config)
    }

    /// Returns the configured server name, if there is a valid one.
    pub(super) fn server_name(&self) -> Option<ServerName<'static>> {
        ServerName::try_from(self.config.server_name.clone()).ok()
    }

    fn client_cert(&self) -> Result<CertifiedKey, ClientError> {
        let chain = certificates("client cert", &self.cert)?;
        let unusable = |problem: &str| ClientError::Certificate { what: "client key".into(), problem: problem.into() };
        // The parser's error is discarded because it could quote the private key.
        let key = PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| unusable("no PEM private key in it"))?;
        let key = PROVIDER.key_provider.load_private_key(key).map_err(|e| unusable(&e.to_string()))?;
        let certified = CertifiedKey::new(chain, key);
        match certified.keys_match() {
            Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
                Err(unusable("private key does not match public key"))
            }
            // Other errors are ignored: rustls cannot parse version 1 certificates, but servers accept them.
            _ => Ok(certified),
        }
    }

    fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let mut versions = Vec::new();
        if self.config.max_version.is_none_or(|max| max == TlsVersion::Tls13) {
            versions.push(&rustls::version::TLS13);
        }
        if self.config.min_version != Some(TlsVersion::Tls13) {
            versions.push(&rustls::version::TLS12);
        }
        versions
    }

    fn trust(&self) -> Result<ServerVerifier, ClientError> {
        if self.config.insecure_skip_verify {
            return Ok(ServerVerifier::Anyone);
        }

        let Trusted { roots, own } =
            if self.ca.is_empty() { SYSTEM_ROOTS.clone() } else { Trusted::new(certificates("CA cert", &self.ca)?) };
        if roots.is_empty() && self.ca.is_empty() {
            // A machine without root certificates can still scrape over plain HTTP.
            return Ok(ServerVerifier::Nobody);
        }

        let unusable = |e: rustls::client::VerifierBuilderError| ClientError::Certificate {
            what: "CA cert".into(),
            problem: e.to_string(),
        };
        let roots = WebPkiServerVerifier::builder_with_provider(roots, PROVIDER.clone()).build().map_err(unusable)?;

        let name = self.server_name();
        if name.is_none() && !self.config.server_name.is_empty() {
            return Err(ClientError::ServerName(self.config.server_name.clone()));
        }
        Ok(ServerVerifier::Vouched { roots, own, name })
    }
}

fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, ClientError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(ClientError::Certificate { what: what.into(), problem: "no PEM certificate in it".into() }),
    }
}

/// The policy for verifying server certificates.
#[derive(Debug)]
enum ServerVerifier {
    /// Accepts a certificate that chains to one of the roots or is itself one of them. It must
    /// be valid for the configured server name, or else for the URL's host.
    Vouched { roots: Arc<WebPkiServerVerifier>, own: Arc<[CertificateDer<'static>]>, name: Option<ServerName<'static>> },
    /// Accepts every certificate (`insecure_skip_verify`).
    Anyone,
    /// Rejects every certificate, because the machine has no root certificates.
    Nobody,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self {
            Self::Vouched { roots, own, name } => {
                let name = name.as_ref().unwrap_or(host);
                match roots.verify_server_cert(end_entity, intermediates, name, ocsp, now) {
                    Err(error) if is_about_issuer(&error) && own.iter().any(|known| known == end_entity) => {
                        verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
                        Ok(ServerCertVerified::assertion())
                    }
                    verified => verified,
                }
            }
            Self::Anyone => Ok(ServerCertVerified::assertion()),
            Self::Nobody => Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_signature(|| {
            rustls::crypto::verify_tls12_signature(message, cert, dss, &PROVIDER.signature_verification_algorithms)
        })
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_signature(|| {
            rustls::crypto::verify_tls13_signature(message, cert, dss, &PROVIDER.signature_verification_algorithms)
        })
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

impl ServerVerifier {
    /// Verifies a handshake signature, unless verification is disabled. In that case the server need not prove that it
    /// owns its certificate, which rustls may be unable to parse.
    fn verify_signature(
        &self,
        verify: impl FnOnce() -> Result<HandshakeSignatureValid, rustls::Error>,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if matches!(self, Self::Anyone) { Ok(HandshakeSignatureValid::assertion()) } else { verify() }
    }
}

/// Returns whether a certificate was rejected only because of its issuer or because it is a CA certificate. These
/// checks run after its validity period has been checked.
fn is_about_issuer(error: &rustls::Error) -> bool {
    match error {
        // `BadSignature` occurs when the issuer has the same name as the certificate.
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => true,
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) => {
            other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
        }
        _ => false,
    }
}
