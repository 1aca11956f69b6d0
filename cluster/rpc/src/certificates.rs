//! Reloads the certificates when their files change, and warns before they expire.
//!
//! Invariant: invalid certificates never replace valid ones.

mod rejections;
mod rotation;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_model::TimestampMs;
use pharos_model::time::rfc3339;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use self::rejections::Rejections;
use self::rotation::Rotation;
use super::tls::{TlsOptions, Validity};
use super::{Network, Shared};

/// Interval at which the files are read, and thus the longest delay before a renewed certificate is used.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Warnings start this long before a certificate expires, or when a fifth of its lifetime is left if that is shorter.
/// Certificates with automatic renewal have been renewed by then.
const WARNING_MAX: Duration = Duration::from_secs(14 * 24 * 3600);
const WARNING_PART: i64 = 5;
const WARN_AGAIN: Duration = Duration::from_secs(12 * 3600);

/// A callback that reads the certificate files, or returns the reason why it cannot.
pub type ReadTls = Arc<dyn Fn() -> Result<TlsOptions, String> + Send + Sync>;

/// The files from which a network's certificates are loaded.
pub(super) struct Files {
    read: ReadTls,
    seen: tokio::sync::Mutex<LoadedFiles>,
    /// Has its own lock, because `seen` is held while the files are read.
    state: Mutex<CertificateState>,
}

/// The outcome of the last check of the certificate files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateState {
    /// The number of times that new certificates have been loaded.
    pub reloads: u64,
    /// Why the node could not connect to others if it started with these files.
    pub error: Option<String>,
    /// The results of [`expiry_problem`] for the certificate in use and for its authorities.
    pub expiring: Vec<String>,
}

struct LoadedFiles {
    in_use: TlsOptions,
    /// The files that were last applied in full.
    loaded: TlsOptions,
    rejections: Mutex<Rejections>,
    warned_at: Option<Duration>,
}

impl Files {
    pub(super) fn new(read: ReadTls, in_use: TlsOptions) -> Self {
        let seen = LoadedFiles { loaded: in_use.clone(), in_use, rejections: Mutex::default(), warned_at: None };
        Self { read, seen: tokio::sync::Mutex::new(seen), state: Mutex::default() }
    }

    /// Polls the files until the network is closed.
    pub(super) async fn watch(shared: Arc<Shared>) {
        let polling = async {
            loop {
                shared.renew_certificates().await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        shared.stop.run_until_cancelled(polling).await;
    }
}

impl Network {
    /// Returns `None` if the node has no certificate files.
    pub fn certificate_state(&self) -> Option<CertificateState> {
        Some(self.shared.certificates.as_ref()?.state.lock().clone())
    }

    /// Checks the certificate files now, instead of at the next poll.
    pub fn reload_certificates(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.renew_certificates())
    }
}

impl Shared {
    /// Reads the certificates and applies them if they have changed. Refused files are tried again, because they may
    /// become valid with time.
    async fn renew_certificates(&self) {
        let Some(files) = &self.certificates else { return };
        let mut seen = files.seen.lock().await;
        let address = &self.identity.address;
        let reloaded = self.reload(files, &mut seen).await;
        let is_refused = reloaded.is_err();
        self.metrics.certificates_reloaded.set(i64::from(!is_refused));

        let error = reloaded.and_then(|()| self.guard.verify(address).map_err(|error| error.to_string())).err();
        let previous = std::mem::replace(&mut files.state.lock().error, error.clone());
        match error.filter(|error| previous.as_ref() != Some(error)) {
            Some(reason) if is_refused => error!(
                reason,
                "cannot use the new cluster certificates, keeping the old ones. Correct the files, they are reloaded automatically"
            ),
            Some(reason) => error!(
                reason,
                "the cluster certificates in use are invalid. Correct the files, they are reloaded automatically"
            ),
            None => {}
        }

        self.show_expiry(&mut seen);
        files.state.lock().expiring = self.expiry_problems();
    }

    async fn reload(&self, files: &Files, seen: &mut LoadedFiles) -> Result<(), String> {
        let read = Arc::clone(&files.read);
        let content = spawn_blocking(move || read()).await.map_err(|error| error.to_string())??;
        if content != seen.in_use || content != seen.loaded {
            let rotation = Rotation { shared: self, loaded: &seen.loaded, rejections: &seen.rejections };
            rotation.rotate(&mut seen.in_use, content.clone()).await.map_err(|error| error.to_string())?;
            info!("cluster certificates reloaded, new connections use them");
            seen.loaded = content;
            seen.warned_at = None;
            files.state.lock().reloads += 1;
        }
        Ok(())
    }

    fn expiry_problems(&self) -> Vec<String> {
        let now_ms = self.clock.now_ms();
        let periods = [
            ("a cluster certificate (--cluster.tls-cert-file)", self.guard.validity()),
            ("a certificate authority (--cluster.tls-ca-file)", self.guard.authority_validity()),
        ];
        periods.into_iter().filter_map(|(what, validity)| expiry_problem(what, validity?, now_ms)).collect()
    }

    fn show_expiry(&self, seen: &mut LoadedFiles) {
        if let Some(authority) = self.guard.authority_validity() {
            self.metrics.authority_expiry.with_label_values::<&str>(&[]).set(authority.until_ms / 1000);
        }

        let Some(validity) = self.guard.validity() else { return };
        self.metrics.certificate_expiry.with_label_values::<&str>(&[]).set(validity.until_ms / 1000);

        let now = self.clock.monotonic();
        let is_due = seen.warned_at.is_none_or(|at| now.saturating_sub(at) >= WARN_AGAIN);
        if let Some(left) = expires_soon(validity, self.clock.now_ms()).filter(|_| is_due) {
            seen.warned_at = Some(now);
            if left.is_zero() {
                error!(
                    "the certificate of this node (--cluster.tls-cert-file) has expired: other nodes accept no new connection. Renew the file, no restart is needed"
                );
            } else {
                warn!(
                    ?left,
                    "the certificate of this node (--cluster.tls-cert-file) expires soon. Renew the file, no restart is needed"
                );
            }
        }
    }
}

/// Returns the problem of a node whose certificate is overdue for renewal, as the predicate of a sentence.
pub fn expiry_problem(what: &str, validity: Validity, now_ms: TimestampMs) -> Option<String> {
    expires_soon(validity, now_ms)?;
    let verb = if validity.until_ms < now_ms { "expired" } else { "expires" };
    Some(format!("has {what} that {verb} at {}", rfc3339(validity.until_ms)))
}

/// Returns the remaining lifetime of a certificate that is overdue for renewal, or `None` if it is not.
fn expires_soon(validity: Validity, now_ms: TimestampMs) -> Option<Duration> {
    let warning_ms = ((validity.until_ms - validity.from_ms) / WARNING_PART).min(WARNING_MAX.as_millis() as i64);
    let left_ms = validity.until_ms - now_ms;
    (left_ms <= warning_ms).then(|| Duration::from_secs(left_ms.max(0) as u64 / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_spoken_of_when_it_should_have_been_renewed() {
        const DAY_MS: i64 = 24 * 3600 * 1000;
        let days = |days: u64| Some(Duration::from_secs(days * 24 * 3600));
        let year = Validity { from_ms: 0, until_ms: 365 * DAY_MS };
        assert_eq!(expires_soon(year, 350 * DAY_MS), None);
        assert_eq!(expires_soon(year, 351 * DAY_MS), days(14));
        assert_eq!(expires_soon(year, 400 * DAY_MS), days(0));
        let short = Validity { from_ms: 0, until_ms: 10 * DAY_MS };
        assert_eq!(expires_soon(short, 7 * DAY_MS), None, "it is renewed when a third is left");
        assert_eq!(expires_soon(short, 8 * DAY_MS), days(2));
    }

    #[test]
    fn an_overdue_certificate_is_a_problem_before_and_after_its_expiry() {
        let problem = |now_ms| expiry_problem("one", Validity { from_ms: 0, until_ms: 10_000 }, now_ms);
        assert_eq!(problem(7_000), None);
        assert_eq!(problem(9_000), Some(format!("has one that expires at {}", rfc3339(10_000))));
        assert_eq!(problem(11_000), Some(format!("has one that expired at {}", rfc3339(10_000))));
    }
}
