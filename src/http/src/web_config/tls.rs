//! Builds a TLS server configuration from `tls_server_config`. Options that the exporter toolkit supports but rustls
//! omits as weak are skipped with a warning. It is an error if no usable option remains.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_config::Secret;
use pharos_fs::ConfigFiles;
use pharos_rpc::tls::Validity;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{InconsistentKeys, NamedGroup, ServerConfig, SupportedProtocolVersion};
use serde::Deserialize;

use super::client_certificates::{ClientAuth, ClientCertificates};

/// The section as it is written. Paths are relative to the directory of the file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsServerConfig {
    cert: Option<String>,
    key: Option<Secret>,
    client_ca: Option<String>,
    cert_file: Option<String>,
    key_file: Option<String>,
    client_auth_type: Option<String>,
    client_ca_file: Option<String>,
    cipher_suites: Option<Vec<String>>,
    curve_preferences: Option<Vec<String>>,
    min_version: Option<String>,
    max_version: Option<String>,
    /// Ignored, as it is in the exporter toolkit.
    #[serde(rename = "prefer_server_cipher_suites")]
    _prefer_server_cipher_suites: Option<bool>,
    client_allowed_sans: Option<Vec<String>>,
}

/// The reason why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("missing one of cert or cert_file")]
    NoCertificate,
    #[error("missing one of key or key_file")]
    NoKey,
    #[error("TLS config is not present")]
    Removed,
    #[error("failed to read {key} ({}): {source}", path.display())]
    Read { key: &'static str, path: PathBuf, source: io::Error },
    #[error("{0} has no PEM certificate in it")]
    NoPemCertificate(&'static str),
    #[error("key has no PEM private key in it")]
    NoPemKey,
    #[error("failed to load X509KeyPair: {0}")]
    KeyPair(rustls::Error),
    #[error("invalid ClientAuth: {0}")]
    ClientAuth(String),
    #[error("client CA's have been configured without a Client Auth Policy")]
    ClientCaAlone,
    #[error("client_allowed_sans needs a client_auth_type that asks for a certificate")]
    SansAlone,
    #[error("client_ca: {0}")]
    ClientCa(String),
    #[error("unknown {what}: {name}")]
    Unknown { what: &'static str, name: String },
    #[error("{what} {name} is not supported, use one of: {supported}")]
    Unsupported { what: &'static str, name: String, supported: String },
    #[error("max_version is older than min_version")]
    NoVersion,
    #[error("{0}")]
    Build(rustls::Error),
}

/// The current contents of the certificates and the key. This must never be printed, because it contains a private key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Material {
    cert: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Material {
    /// Returns the period of the first to expire of the certificates that the server presents.
    pub(super) fn validity(&self) -> Option<Validity> {
        Validity::of_chain(&certificates("cert", &self.cert).ok()?)
    }
}

const VERSIONS: [(&str, &SupportedProtocolVersion); 2] =
    [("TLS12", &rustls::version::TLS12), ("TLS13", &rustls::version::TLS13)];
/// The versions, cipher suites and curves that only Go supports.
const VERSIONS_OLD: [&str; 2] = ["TLS10", "TLS11"];
const SUITES_OLD: [&str; 4] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
];
const CURVES: [(&str, NamedGroup); 3] =
    [("CurveP256", NamedGroup::secp256r1), ("CurveP384", NamedGroup::secp384r1), ("X25519", NamedGroup::X25519)];
const CURVE_OLD: &str = "CurveP521";

fn is_set(text: &Option<String>) -> bool {
    text.as_ref().is_some_and(|text| !text.is_empty())
}

impl TlsServerConfig {
    /// Returns whether the section enables TLS. An empty section does not.
    pub(super) fn is_enabled(&self) -> bool {
        let texts = [
            &self.cert,
            &self.cert_file,
            &self.key_file,
            &self.client_ca,
            &self.client_ca_file,
            &self.client_auth_type,
        ];
        texts.into_iter().any(is_set) || self.has_key()
    }

    fn has_key(&self) -> bool {
        self.key.as_ref().is_some_and(|key| !key.is_empty())
    }

    /// Validates the section without reading any file. Returns warnings about options that are skipped.
    pub(super) fn check(&self) -> Result<Vec<String>, TlsError> {
        if !is_set(&self.cert) && !is_set(&self.cert_file) {
            return Err(TlsError::NoCertificate);
        }
        if !self.has_key() && !is_set(&self.key_file) {
            return Err(TlsError::NoKey);
        }

        let client_auth = self.client_auth()?;
        if client_auth == ClientAuth::NoClientCert {
            if is_set(&self.client_ca) || is_set(&self.client_ca_file) {
                return Err(TlsError::ClientCaAlone);
            }
            if self.client_allowed_sans.is_some() {
                return Err(TlsError::SansAlone);
            }
        }

        self.versions()?;
        self.provider()?;
        Ok(self.left_out())
    }

    fn left_out(&self) -> Vec<String> {
        let version = self.min_version.iter().filter(|name| VERSIONS_OLD.contains(&name.as_str()));
        let suites = self.cipher_suites.iter().flatten().filter(|name| SUITES_OLD.contains(&name.as_str()));
        let curves = self.curve_preferences.iter().flatten().filter(|name| *name == CURVE_OLD);
        let all = [
            ("min_version", version.collect::<Vec<_>>()),
            ("cipher_suites", suites.collect()),
            ("curve_preferences", curves.collect()),
        ];
        let warnings = all.iter().flat_map(|(key, names)| names.iter().map(move |name| (key, name)));
        warnings.map(|(key, name)| format!("tls_server_config.{key}: {name} is not supported and is ignored")).collect()
    }

    pub(super) fn verifies_clients(&self) -> bool {
        self.client_auth().is_ok_and(ClientAuth::is_verified)
    }

    fn client_auth(&self) -> Result<ClientAuth, TlsError> {
        let text = self.client_auth_type.as_deref().unwrap_or_default();
        ClientAuth::parse(text).ok_or_else(|| TlsError::ClientAuth(text.to_owned()))
    }

    /// Reads the certificates and the key. Paths are relative to `dir`.
    pub(super) fn read(&self, dir: &Path, fs: &dyn ConfigFiles) -> Result<Material, TlsError> {
        let text = |key: &'static str, file: &Option<String>, inline: &str| match file.as_deref() {
            Some(file) if !file.is_empty() => {
                let path = dir.join(file);
                fs.read(&path).map_err(|source| TlsError::Read { key, path, source })
            }
            _ => Ok(inline.as_bytes().to_vec()),
        };
        let client_ca = text("client_ca_file", &self.client_ca_file, self.client_ca.as_deref().unwrap_or_default())?;
        let has_client_ca = is_set(&self.client_ca_file) || is_set(&self.client_ca);
        Ok(Material {
            cert: text("cert_file", &self.cert_file, self.cert.as_deref().unwrap_or_default())?,
            key: text("key_file", &self.key_file, self.key.as_ref().map_or("", Secret::expose))?,
            client_ca: has_client_ca.then_some(client_ca),
        })
    }

    /// Builds the server configuration that presents the certificate in `material`.
    pub(super) fn server(&self, material: &Material, http2: bool) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(self.provider()?);
        let chain = certificates("cert", &material.cert)?;
        // Drop the parser's error message, because it could quote the private key.
        let key = PrivateKeyDer::from_pem_slice(&material.key).map_err(|_| TlsError::NoPemKey)?;
        let key = provider.key_provider.load_private_key(key).map_err(TlsError::KeyPair)?;
        let certified = CertifiedKey::new(chain, key);

        // Other errors only mean that rustls cannot parse the certificate, and clients may still be able to.
        if let Err(error @ rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) = certified.keys_match() {
            return Err(TlsError::KeyPair(error));
        }

        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.versions()?)
            .map_err(TlsError::Build)?;
        let builder = match self.client_auth()? {
            ClientAuth::NoClientCert => builder.with_no_client_auth(),
            client_auth => {
                let roots = material.client_ca.as_deref().map(|ca| certificates("client_ca", ca)).transpose()?;
                let sans = self.client_allowed_sans.clone();
                let verifier =
                    ClientCertificates::new(client_auth, roots, sans, &provider).map_err(TlsError::ClientCa)?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };

        let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        // A client that speaks both gets HTTP/1.1, in which URLs may be long and have unescaped quotes, as in Prometheus.
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        server.alpn_protocols.extend(http2.then(|| b"h2".to_vec()));
        Ok(server)
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
        let at = |name: &str| VERSIONS.iter().position(|(known, _)| *known == name);
        let unknown = |name: &str| TlsError::Unknown { what: "TLS version", name: name.to_owned() };
        let min = self.min_version.as_deref().unwrap_or("TLS12");
        let max = self.max_version.as_deref().unwrap_or("TLS13");
        if VERSIONS_OLD.contains(&max) {
            return Err(unsupported("TLS version", max, "TLS12, TLS13".to_owned()));
        }
        let first = if VERSIONS_OLD.contains(&min) { 0 } else { at(min).ok_or_else(|| unknown(min))? };
        let last = at(max).ok_or_else(|| unknown(max))?;
        let allowed = VERSIONS.get(first..=last).filter(|allowed| !allowed.is_empty()).ok_or(TlsError::NoVersion)?;
        Ok(allowed.iter().map(|(_, version)| *version).collect())
    }

    /// Returns a provider with the configured cipher suites and curves. As in Go, `cipher_suites` does not affect TLS
    /// 1.3.
    fn provider(&self) -> Result<CryptoProvider, TlsError> {
        let mut provider = pharos_http_client::crypto_provider();
        if let Some(names) = self.cipher_suites.as_deref().filter(|names| !names.is_empty()) {
            let all: Vec<String> = provider.cipher_suites.iter().map(|suite| suite_name(*suite)).collect();
            let is_known = |name: &&String| all.contains(name) || SUITES_OLD.contains(&name.as_str());
            if let Some(name) = names.iter().find(|name| !is_known(name)) {
                return Err(TlsError::Unknown { what: "cipher", name: name.clone() });
            }
            provider.cipher_suites.retain(|suite| suite.tls13().is_some() || names.contains(&suite_name(*suite)));
        }

        if let Some(names) = self.curve_preferences.as_deref().filter(|names| !names.is_empty()) {
            let all = std::mem::take(&mut provider.kx_groups);
            for name in names.iter().filter(|name| *name != CURVE_OLD) {
                let known = CURVES.iter().find(|(known, _)| known == name).map(|(_, group)| group);
                let group = all.iter().find(|group| Some(&group.name()) == known).copied();
                let unknown = || TlsError::Unknown { what: "curve", name: name.clone() };
                provider.kx_groups.push(group.ok_or_else(unknown)?);
            }
            if provider.kx_groups.is_empty() {
                return Err(unsupported("curve", CURVE_OLD, CURVES.map(|(known, _)| known).join(", ")));
            }
        }

        Ok(provider)
    }
}

fn unsupported(what: &'static str, name: &str, supported: String) -> TlsError {
    TlsError::Unsupported { what, name: name.to_owned(), supported }
}

/// Returns Go's name for a cipher suite.
fn suite_name(suite: rustls::SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replacen("TLS13_", "TLS_", 1)
}

fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or(TlsError::NoPemCertificate(what))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(change: impl FnOnce(&mut TlsServerConfig)) -> TlsServerConfig {
        let files = |name: &str| Some(name.to_owned());
        let mut config =
            TlsServerConfig { cert_file: files("c.pem"), key_file: files("k.pem"), ..TlsServerConfig::default() };
        change(&mut config);
        config
    }

    fn texts(names: &[&str]) -> Option<Vec<String>> {
        Some(names.iter().map(|&name| name.to_owned()).collect())
    }

    #[test]
    fn unsupported_tls_settings_are_skipped_with_a_warning() {
        let config = config(|config| {
            config.min_version = Some("TLS10".into());
            config.cipher_suites =
                texts(&["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]);
            config.curve_preferences = texts(&["CurveP521", "X25519"]);
        });
        assert_eq!(
            config.check().unwrap(),
            [
                "tls_server_config.min_version: TLS10 is not supported and is ignored",
                "tls_server_config.cipher_suites: TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA is not supported and is ignored",
                "tls_server_config.curve_preferences: CurveP521 is not supported and is ignored"
            ]
        );
        assert_eq!(config.versions().unwrap(), [&rustls::version::TLS12, &rustls::version::TLS13]);
        assert_eq!(config.provider().unwrap().kx_groups.len(), 1);
    }

    #[test]
    fn settings_without_a_supported_choice_are_refused() {
        for (config, reason) in [
            (
                config(|config| config.max_version = Some("TLS11".into())),
                "TLS version TLS11 is not supported, use one of: TLS12, TLS13",
            ),
            (
                config(|config| config.curve_preferences = texts(&["CurveP521"])),
                "curve CurveP521 is not supported, use one of: CurveP256, CurveP384, X25519",
            ),
            (config(|config| config.cipher_suites = texts(&["TLS_FAST"])), "unknown cipher: TLS_FAST"),
            (config(|config| config.curve_preferences = texts(&["Round"])), "unknown curve: Round"),
            (config(|config| config.max_version = Some("TLS99".into())), "unknown TLS version: TLS99"),
            (
                config(|config| {
                    config.min_version = Some("TLS13".into());
                    config.max_version = Some("TLS12".into());
                }),
                "max_version is older than min_version",
            ),
        ] {
            assert_eq!(config.check().unwrap_err().to_string(), reason);
        }
    }

    #[test]
    fn suites_curves_and_versions_are_those_that_are_named() {
        let config = config(|config| {
            config.cipher_suites = Some(vec!["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384".into()]);
            config.curve_preferences = Some(vec!["CurveP384".into(), "X25519".into()]);
            config.max_version = Some("TLS12".into());
        });
        config.check().unwrap();
        let provider = config.provider().unwrap();
        let old = provider.cipher_suites.iter().filter(|suite| suite.tls13().is_none()).map(|suite| suite_name(*suite));
        assert_eq!(old.collect::<Vec<_>>(), ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]);
        let curves: Vec<_> = provider.kx_groups.iter().map(|group| group.name()).collect();
        assert_eq!(curves, [NamedGroup::secp384r1, NamedGroup::X25519]);
        assert_eq!(config.versions().unwrap(), [&rustls::version::TLS12]);
    }
}
