//! Imports the silences and the notification log that another Alertmanager left in the storage path, when a node starts
//! there. The files are not modified, and the import is idempotent.

use std::io;
use std::path::Path;
use std::time::Duration;

use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_alertmanager::import::{Imported, nflog, silences};
use pharos_model::causes::with_causes;
use tokio::time::timeout;
use tracing::{info, warn};

use super::OwnAlertmanager;

const SILENCES: &str = "silences";
const LOG: &str = "nflog";
/// Maximum time to wait at startup for the metadata group to write the silences.
const WRITE_MAX: Duration = Duration::from_secs(60);
/// Maximum number of log lines about the skipped entries of one file.
const LINES_MAX: usize = 20;

impl OwnAlertmanager {
    /// Imports the silences. This runs before any notification is sent, so that silenced alerts stay silent.
    pub async fn take_over_silences(&self) {
        let file = self.host.context.storage_path.join(SILENCES);
        let Some(Imported { items, mut left_out }) = read(&file).map(|bytes| silences::read(&bytes)) else { return };
        if !items.is_empty() {
            let taken = timeout(WRITE_MAX, self.silences.take_over(items)).await;
            let reason = match taken {
                Ok(Ok(taken)) => {
                    if taken.written > 0 {
                        info!(file = %file.display(), silences = taken.written, "imported silences from another Alertmanager");
                    }
                    left_out.extend(taken.left_out);
                    None
                }
                Ok(Err(error)) => Some(with_causes(&error)),
                Err(_) => Some(format!("not written within {} s", WRITE_MAX.as_secs())),
            };

            if let Some(error) = reason {
                let again = format!("pharos silence import {}", file.display());
                warn!(file = %file.display(), error, again, "failed to import some or all silences from another Alertmanager");
            }
        }

        warn_left_out(&file, &left_out);
    }

    /// Imports the notification log, so that receivers are not notified again about known alerts and still get their
    /// resolved notifications.
    pub(super) fn take_over_log(&self, alertmanager: &Alertmanager) {
        let file = self.host.context.storage_path.join(LOG);
        let Some(Imported { items, mut left_out }) = read(&file).map(|bytes| nflog::read(&bytes)) else { return };
        let (entries, not_placed) = alertmanager.import_log(items);
        if entries > 0 {
            info!(file = %file.display(), entries, "imported the notification log of another Alertmanager");
        }
        left_out.extend(not_placed);
        warn_left_out(&file, &left_out);
    }
}

/// Reads a file. Returns `None` if it is missing or unreadable.
fn read(file: &Path) -> Option<Vec<u8>> {
    match std::fs::read(file) {
        Ok(bytes) => Some(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            warn!(file = %file.display(), %error, "cannot read the state file of another Alertmanager");
            None
        }
    }
}

fn warn_left_out(file: &Path, left_out: &[String]) {
    for reason in left_out.iter().take(LINES_MAX) {
        warn!(file = %file.display(), reason, "skipped an entry while importing from another Alertmanager");
    }
    if let Some(more) = left_out.len().checked_sub(LINES_MAX).filter(|more| *more > 0) {
        warn!(file = %file.display(), more, "skipped more entries than were logged");
    }
}
