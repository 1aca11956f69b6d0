//! The certificates with which nodes authenticate each other.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use tokio::process::Command;

/// The credential files of a node, and the flags that name them.
const FILES: [(&str, &str); 4] = [
    ("cluster.pem", "--cluster.tls-cert-file"),
    ("cluster.key", "--cluster.tls-key-file"),
    ("ca.pem", "--cluster.tls-ca-file"),
    ("gossip.secret", "--cluster.gossip-secret-file"),
];

/// The certificate authority that signs the certificates of all nodes.
#[derive(Debug)]
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The private key that all nodes share, so that replacing a certificate changes only one file.
    key: KeyPair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    Valid,
    Expired,
}

impl Authority {
    pub fn new() -> Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        Ok(Self { issuer, key: KeyPair::generate()? })
    }

    /// Writes all credential files for a node at `ip` into `home`, replacing existing ones.
    pub(super) fn equip(&self, home: &Path, ip: IpAddr, validity: Validity) -> Result<()> {
        let mut params = CertificateParams::new(vec![ip.to_string()])?;
        if validity == Validity::Expired {
            params.not_after = date_time_ymd(2020, 1, 1);
        }
        let certificate = params.signed_by(&self.key, &self.issuer)?;
        let secret = "secret".repeat(6);
        let contents = [certificate.pem(), self.key.serialize_pem(), self.issuer.pem(), secret];
        for ((name, _), content) in FILES.into_iter().zip(contents) {
            // Replace the files atomically, because a node may read them at any time.
            let draft = home.join(format!("{name}.tmp"));
            fs::write(&draft, content)?;
            fs::rename(draft, home.join(name))?;
        }
        Ok(())
    }
}

/// Adds the flags that point a node to the credential files in `home`.
pub(super) fn name_files(command: &mut Command, home: &Path) {
    for (name, flag) in FILES {
        command.arg(format!("{flag}={}", home.join(name).display()));
    }
}
