//! Reads the certificates again when their files change, and says in time when they expire.
//!
//! Invariant: what cannot be used never replaces what can.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::Shared;
use super::tls::{TlsOptions, Validity};

/// How often the files are looked at: a renewed certificate is in use so soon.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// A certificate that is not renewed is spoken of so long before its end, or when a fifth of its time is left if that is less: those that
/// are renewed by themselves are by then.
const WARNING_MAX: Duration = Duration::from_secs(14 * 24 * 3600);
const WARNING_PART: i64 = 5;
const WARN_AGAIN: Duration = Duration::from_secs(12 * 3600);

/// Reads the files anew, or says why that is not possible.
pub type ReadTls = Arc<dyn Fn() -> Result<TlsOptions, String> + Send + Sync>;

/// The files behind a network's certificates.
pub(super) struct Files {
    read: ReadTls,
    seen: Mutex<LoadedFiles>,
}

#[derive(Default)]
struct LoadedFiles {
    /// What the files had when they were last looked at, or why they could not be read.
    content: Option<Result<TlsOptions, String>>,
    warned_at: Option<Duration>,
}

impl Files {
    pub(super) fn new(read: ReadTls, in_use: TlsOptions) -> Self {
        Self { read, seen: Mutex::new(LoadedFiles { content: Some(Ok(in_use)), warned_at: None }) }
    }

    /// Looks until the network is closed.
    pub(super) async fn watch(shared: Arc<Shared>) {
        loop {
            let looking = Arc::clone(&shared);
            // Whoever waits for the task hears of a panic in it, and starts it anew.
            spawn_blocking(move || looking.renew_certificates()).await.expect("looking at certificates");
            tokio::select! {
                () = shared.stop.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }
}

impl Shared {
    /// Takes certificates that have changed. Blocks.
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
                        "cannot use the new cluster certificates, keeping the old ones. Correct the files, they are read again by themselves"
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

/// What is left of a certificate that should have been renewed; `None` while there is time.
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
