//! Writes a node's secrets, keeps its certificate valid, and tells the operator of a new cluster what to do next.

use std::fs::File;
use std::time::Duration;

use anyhow::Context as _;
use pharos_authority::{CertificateRequest, Folder, RecoveryKey, SecretFile, is_renewal_due};
use pharos_model::clock::SystemClock;
use pharos_model::time::rfc3339;
use pharos_model::{Clock as _, TimestampMs};
use pharos_node::flags::{ServerFlags, names_a_host};
use pharos_node::joining::{TOKEN_LIFETIME_DEFAULT, issue_token};
use tracing::{error, info, warn};

use super::{Occasion, Secured};
use crate::{client_file, print_line};

/// The age of the certificate is checked often, because the clock may jump and the machine may be suspended.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Creates the files that `flags` name, and gives them the key.
pub(in crate::server) fn install(secured: Secured, flags: &mut ServerFlags) -> anyhow::Result<()> {
    let Secured { folder, key, settings, occasion, .. } = secured;
    let lock = folder.lock()?;
    if occasion != Occasion::Restart {
        folder.save(&key, &settings)?;
    }
    folder.complete(&key)?;
    flags.recovery_key = Some(key.clone());

    let request = CertificateRequest { hosts: hosts(flags), lifetime: flags.certificate_lifetime };
    let mut renewal = Renewal { folder: folder.clone(), key: key.clone(), request, issued_ms: None, _lock: lock };
    // If this fails on a full disk, the previous certificate may still be valid.
    renewal.check();
    std::thread::Builder::new().name("certificates".to_owned()).spawn(move || renewal.run())?;

    if occasion != Occasion::Restart {
        write_client_file(&folder, &key, flags, occasion)?;
    }
    if matches!(occasion, Occasion::NewKey | Occasion::GivenKey) {
        announce(&key, flags, occasion).context("cannot write to standard output")?;
    }
    Ok(())
}

/// Returns the names by which nodes and clients may address this node.
fn hosts(flags: &ServerFlags) -> Vec<String> {
    let system = rustix::system::uname();
    let machine = system.nodename().to_string_lossy();
    let external = flags.web_external_url.parse::<http::Uri>().ok();
    let listening = flags.listen_addresses.iter().filter(|address| names_a_host(address));

    let mut hosts = vec![flags.advertised_host(), &*machine, "localhost", "127.0.0.1", "::1"];
    hosts.extend(external.as_ref().and_then(http::Uri::host));
    hosts.extend(listening.filter_map(|address| Some(address.rsplit_once(':')?.0)));

    let hosts = hosts.into_iter().map(|host| host.trim_matches(['[', ']']));
    let mut hosts = Vec::from_iter(hosts.filter(|host| !host.is_empty() && host.is_ascii()).map(str::to_owned));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Replaces the file of the certificate, which both ports reload by themselves.
struct Renewal {
    folder: Folder,
    key: RecoveryKey,
    request: CertificateRequest,
    issued_ms: Option<TimestampMs>,
    _lock: File,
}

impl Renewal {
    /// Runs until the process ends, also while the node waits for its peers.
    fn run(mut self) {
        loop {
            std::thread::sleep(CHECK_INTERVAL_MAX.min(self.request.lifetime / 30));
            self.check();
        }
    }

    fn check(&mut self) {
        // Handshakes use the system's clock too, and not the cluster's agreed time.
        let now_ms = SystemClock::default().now_ms();
        if self.issued_ms.is_some_and(|issued_ms| !is_renewal_due(issued_ms, now_ms, self.request.lifetime)) {
            return;
        }

        match self.folder.renew(&self.key, &self.request, now_ms) {
            Ok(()) => {
                info!(hosts = self.request.hosts.join(","), "issued a certificate for this node");
                self.issued_ms = Some(now_ms);
            }
            Err(error) => {
                error!(error = &error as &dyn std::error::Error, "cannot renew the certificate of this node, retrying");
            }
        }
    }
}

fn write_client_file(
    folder: &Folder,
    key: &RecoveryKey,
    flags: &ServerFlags,
    occasion: Occasion,
) -> anyhow::Result<()> {
    let token = key.admin_token();
    let url = format!("https://{}", flags.web_address("localhost"));
    let text = client_file::text(&url, &token, &folder.read(SecretFile::Authority)?);
    folder.write(SecretFile::Client, &text)?;

    // Among several nodes on one machine, the commands use the first.
    match client_file::install(&text, &token, occasion != Occasion::Join) {
        Ok(path) => info!(path = %path.display(), "the commands of pharos use this client file"),
        Err(error) => warn!(
            %error,
            "cannot write the client file of this user: set {} to {} for the commands of pharos",
            client_file::PATH_VARIABLE,
            folder.path(SecretFile::Client).display()
        ),
    }
    Ok(())
}

/// Writes to standard output, so that the secrets stay out of the process log.
fn announce(key: &RecoveryKey, flags: &ServerFlags, occasion: Occasion) -> std::io::Result<()> {
    if occasion == Occasion::NewKey {
        print_line(format_args!(
            "\nStore this recovery key outside the cluster and the bucket. It is not printed again. It gives full \
             access,\nand you need it to restore the cluster after the loss of all disks:\n\n    {}\n",
            key.expose()
        ))?;
    }

    match issue_token(flags, SystemClock::default().now_ms(), TOKEN_LIFETIME_DEFAULT) {
        Ok(token) => print_line(format_args!(
            "Until {}, this adds a node that can reach {}. `pharos cluster join-token` prints a new token.\n\n    \
             pharos server --join={}\n",
            rfc3339(token.expires_ms),
            token.address,
            token.expose()
        )),
        Err(error) => print_line(error),
    }
}
