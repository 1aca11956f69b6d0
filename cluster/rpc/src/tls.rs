//! Mutual TLS between nodes, and the conditions under which plaintext is allowed.
//!
//! Both sides present a certificate signed by the cluster's own CA. The certificate must name (in subjectAltName, as
//! DNS or IP) the host of the advertised address of the node that the peer claims to be. Certificates name hosts rather
//! than node ids because an id is generated at a node's first start, whereas the issuer (for example cert-manager)
//! knows the hosts in advance. With a wildcard, or one certificate for all hosts, nodes cannot be told apart.
//!
//! A certificate that lists extended key usages must list both `serverAuth` and `clientAuth`.

mod validity;

use std::fmt;
use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::transport::{Io, host_of, is_loopback};
pub use validity::Validity;

/// The contents of three PEM files: the node's certificate chain, its private key and the trusted CA certificates.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsOptions {
    pub cert: Vec<u8>,
    pub key: Vec<u8>,
    pub ca: Vec<u8>,
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOptions").finish_non_exhaustive()
    }
}

/// How connections between nodes are protected.
#[derive(Clone, Debug)]
pub enum Security {
    Mutual(TlsOptions),
    /// Plaintext, allowed only on loopback addresses.
    PlainOnLoopback,
    /// Plaintext on any address. Any client that can reach the port can read and write all data.
    Plain,
}

/// The reason why the TLS configuration is invalid, or why TLS is required.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read the {what} of the cluster's TLS: {reason}")]
    Pem { what: &'static str, reason: String },
    #[error("the cluster's TLS certificate, key and CA certificates do not match: {reason}")]
    Config { reason: String },
    #[error(
        "`{address}` is not a loopback address: nodes talk over a network with TLS only; give certificate, key and \
         authority, or allow plain connections explicitly"
    )]
    PlainOverNetwork { address: String },
    #[error("other nodes would reject the certificate: {reason}")]
    Untrusted { reason: String },
    #[error(
        "new connections to {address} would fail ({reason}): give the same authorities to all nodes, and keep the old \
         one until no node uses it"
    )]
    Lockout { address: String, reason: String },
    #[error("this node was started without TLS: restart it to change that")]
    StartedPlain,
}

/// The loaded form of [`Security`]. All outgoing and incoming connections pass through it.
pub(super) enum ConnectionSecurity {
    Mutual(RwLock<Arc<Configs>>),
    PlainOnLoopback,
    Plain,
}

pub(super) struct Configs {
    validity: Option<Validity>,
    authority_validity: Option<Validity>,
    chain: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl fmt::Debug for ConnectionSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mutual(_) => "Mutual",
            Self::PlainOnLoopback => "PlainOnLoopback",
            Self::Plain => "Plain",
        })
    }
}

impl ConnectionSecurity {
    pub(super) fn new(security: &Security) -> Result<Self, TlsError> {
        Ok(match security {
            Security::Mutual(options) => Self::Mutual(RwLock::new(Arc::new(Configs::new(options)?))),
            Security::PlainOnLoopback => Self::PlainOnLoopback,
            Security::Plain => Self::Plain,
        })
    }

    /// Uses `options` for new connections, unless they would lock out the node at `address`. Open connections are not
    /// affected.
    pub(super) fn replace(&self, options: &TlsOptions, address: &str) -> Result<(), TlsError> {
        let Self::Mutual(configs) = self else { return Err(TlsError::StartedPlain) };
        let fresh = Arc::new(Configs::new(options)?);
        fresh.verify(address)?;
        *configs.write() = fresh;
        Ok(())
    }

    /// Fails if a node with the same authorities would now reject the certificate in use from the node at `address`.
    pub(super) fn verify(&self, address: &str) -> Result<(), TlsError> {
        let Self::Mutual(configs) = self else { return Ok(()) };
        configs.read().verify(address)
    }

    pub(super) fn authority_validity(&self) -> Option<Validity> {
        let Self::Mutual(configs) = self else { return None };
        configs.read().authority_validity
    }

    /// Returns the validity period of this node's certificate, or `None` if it has none.
    pub(super) fn validity(&self) -> Option<Validity> {
        let Self::Mutual(configs) = self else { return None };
        configs.read().validity
    }

    /// Fails if plaintext is restricted to loopback and `address` is not a loopback address.
    pub(super) fn check_address(&self, address: &str) -> Result<(), TlsError> {
        match self {
            Self::PlainOnLoopback if !is_loopback(address) => {
                Err(TlsError::PlainOverNetwork { address: address.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Performs the client handshake. The server's certificate must name the host of `address`.
    pub(super) async fn secure_outgoing(&self, io: Box<dyn Io>, address: &str) -> io::Result<Box<dyn Io>> {
        let Self::Mutual(configs) = self else { return Ok(io) };
        let config = Arc::clone(&configs.read().client);
        let name = ServerName::try_from(host_of(address).to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(config).connect(name, io).await?))
    }

    /// Performs the server handshake. The client's certificate is returned, so that its host can be checked once the
    /// client has identified itself.
    pub(super) async fn secure_incoming(&self, io: Box<dyn Io>) -> io::Result<(Box<dyn Io>, Option<Certificate>)> {
        let Self::Mutual(configs) = self else { return Ok((io, None)) };
        let config = Arc::clone(&configs.read().server);
        let stream = TlsAcceptor::from(config).accept(io).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first().cloned());
        let certificate = certificate.ok_or_else(|| io::Error::other("the caller has no certificate"))?;
        Ok((Box::new(stream), Some(Certificate(certificate))))
    }
}

/// A caller's certificate, verified to be signed by the cluster's CA.
#[derive(Debug)]
pub(super) struct Certificate(CertificateDer<'static>);

impl Certificate {
    pub(super) fn names(&self, host: &str) -> bool {
        let Ok(name) = ServerName::try_from(host) else { return false };
        ParsedCertificate::try_from(&self.0).is_ok_and(|certificate| verify_server_name(&certificate, &name).is_ok())
    }
}

impl Configs {
    fn new(options: &TlsOptions) -> Result<Self, TlsError> {
        let provider = provider();
        let chain = certificates("certificate", &options.cert)?;
        let key = PrivateKeyDer::from_pem_slice(&options.key)
            .map_err(|error| TlsError::Pem { what: "key", reason: error.to_string() })?;

        let mut roots = RootCertStore::empty();
        let authorities = certificates("authority", &options.ca)?;
        let authority_validity = validity::of_authorities(&chain, &authorities);
        for authority in authorities {
            roots.add(authority).map_err(|error| TlsError::Pem { what: "authority", reason: error.to_string() })?;
        }
        let roots = Arc::new(roots);

        Ok(Self {
            validity: chain.first().and_then(validity::validity),
            client: Arc::new(client(&provider, &roots, chain.clone(), key.clone_key())?),
            server: Arc::new(server(&provider, Arc::clone(&roots), chain.clone(), key)?),
            authority_validity,
            chain,
            roots,
        })
    }

    /// Runs the checks of both sides of a handshake on this node's own certificate.
    fn verify(&self, address: &str) -> Result<(), TlsError> {
        let provider = provider();
        let (own, intermediates) = self.chain.split_first().expect("an empty chain is not loaded");
        let parsed = ParsedCertificate::try_from(own).map_err(untrusted)?;
        // Handshakes use the system's clock too.
        let now = UnixTime::now();
        let algorithms = provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)
            .map_err(untrusted)?;
        let host = ServerName::try_from(host_of(address)).map_err(config_error)?;
        verify_server_name(&parsed, &host).map_err(untrusted)?;
        let of_clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider).build();
        of_clients.map_err(config_error)?.verify_client_cert(own, intermediates, now).map_err(untrusted)?;
        Ok(())
    }
}

/// The reason does not contain the current time, so that a lasting fault is logged once.
fn untrusted(error: rustls::Error) -> TlsError {
    let reason = match error {
        rustls::Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "no authority in --cluster.tls-ca-file has signed it".to_owned()
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired".to_owned(),
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "it is not valid yet".to_owned()
            }
            other => other.to_string(),
        },
        other => other.to_string(),
    };
    TlsError::Untrusted { reason }
}

fn client(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(config_error)?
        .with_root_certificates(Arc::clone(roots))
        .with_client_auth_cert(chain, key)
        .map_err(config_error)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

fn server(
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider)).build().map_err(config_error)?;
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(config_error)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(config_error)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| TlsError::Pem { what, reason: error.to_string() })?;
    if certificates.is_empty() {
        return Err(TlsError::Pem { what, reason: "there is no certificate in it".to_owned() });
    }
    Ok(certificates)
}

#[expect(deprecated, reason = "the rest of the binary uses ring too; see `crypto_provider` in `common/http-client`")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn config_error(error: impl fmt::Display) -> TlsError {
    TlsError::Config { reason: error.to_string() }
}
