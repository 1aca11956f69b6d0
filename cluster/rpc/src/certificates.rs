//! Reloads the certificates when their files change, and warns before they expire.
//!
//! Invariant: invalid certificates never replace valid ones.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::Shared;
use super::tls::{TlsOptions, Validity};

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
    seen: Mutex<LoadedFiles>,
}

#[derive(Default)]
struct LoadedFiles {
    /// The result of the last attempt to read the files.
    content: Option<Result<TlsOptions, String>>,
    warned_at: Option<Duration>,
}

impl Files {
    pub(super) fn new(read: ReadTls, in_use: TlsOptions) -> Self {
        Self { read, seen: Mutex::new(LoadedFiles { content: Some(Ok(in_use)), warned_at: None }) }
    }

    /// Polls the files until the network is closed.
    pub(super) async fn watch(shared: Arc<Shared>) {
        loop {
            let looking = Arc::clone(&shared);
            // A panic is propagated, so that the supervisor of this task restarts it.
            spawn_blocking(move || looking.renew_certificates()).await.expect("looking at certificates");
            tokio::select! {
                () = shared.stop.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }
}

impl Shared {
    /// Reads the certificates and applies them if they have changed. Blocks.
    pub(super) fn renew_certificates(&self) {
        let Some(files) = &self.certificates else { return };
        let content = (files.read)();
        let mut seen = files.seen.lock();
        if seen.content.as_ref() != Some(&content) {
            let taken = content.as_ref().map_err(Clone::clone);
            let taken = taken.and_then(|options| self.guard.replace(options).map_err(|error| error.to_string()));
            match &taken {
                Ok(()) => info!("cluster certificates reloaded, new connections use them"),
                Err(reason) => {
                    error!(
                        reason,
                        "cannot use the new cluster certificates, keeping the old ones. Correct the files, they are reloaded automatically"
                    )
                }
            }
            self.metrics.certificates_reloaded.set(i64::from(taken.is_ok()));
            (seen.content, seen.warned_at) = (Some(content), None);
        }
        self.show_expiry(&mut seen);
    }

    fn show_expiry(&self, seen: &mut LoadedFiles) {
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
}
