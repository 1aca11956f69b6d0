//! What another Alertmanager left in the storage path, taken over when a node starts there: its silences, and what it told. The files
//! stay as they are, and taking them again changes nothing.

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
/// Longest wait for the metadata group to write silences while a node starts.
const WRITE_MAX: Duration = Duration::from_secs(60);
/// Most lines in the log about what was left out of a file.
const LINES_MAX: usize = 20;

impl OwnAlertmanager {
    /// Before anybody is told anything, so that nobody hears of what is silenced.
    pub async fn take_over_silences(&self) {
        let file = self.storage_path.join(SILENCES);
        let Some(Imported { items, mut left_out }) = read(&file).map(|bytes| silences::read(&bytes)) else { return };
        if !items.is_empty() {
            let taken = timeout(WRITE_MAX, self.silences.take_over(items)).await;
            let reason = match taken {
                Ok(Ok(taken)) => {
                    if taken.written > 0 {
                        info!(file = %file.display(), silences = taken.written, "took over silences of another Alertmanager");
                    }
                    left_out.extend(taken.left_out);
                    None
                }
                Ok(Err(error)) => Some(with_causes(&error)),
                Err(_) => Some(format!("not written within {} s", WRITE_MAX.as_secs())),
            };
            if let Some(error) = reason {
                let again = format!("pharos silence import {}", file.display());
                warn!(file = %file.display(), error, again, "silences of another Alertmanager were not taken over, or not all");
            }
        }
        warn_left_out(&file, &left_out);
    }

    /// Receivers that know of an alert are not told again, and hear its end.
    pub(super) fn take_over_log(&self, alertmanager: &Alertmanager) {
        let file = self.storage_path.join(LOG);
        let Some(Imported { items, mut left_out }) = read(&file).map(|bytes| nflog::read(&bytes)) else { return };
        let (entries, not_placed) = alertmanager.import_log(items);
        if entries > 0 {
            info!(file = %file.display(), entries, "took over what another Alertmanager has told");
        }
        left_out.extend(not_placed);
        warn_left_out(&file, &left_out);
    }
}

/// `None` if there is no file.
fn read(file: &Path) -> Option<Vec<u8>> {
    match std::fs::read(file) {
        Ok(bytes) => Some(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            warn!(file = %file.display(), %error, "cannot read what another Alertmanager left");
            None
        }
    }
}

fn warn_left_out(file: &Path, left_out: &[String]) {
    for reason in left_out.iter().take(LINES_MAX) {
        warn!(file = %file.display(), reason, "not taken over from another Alertmanager");
    }
    if let Some(more) = left_out.len().checked_sub(LINES_MAX).filter(|more| *more > 0) {
        warn!(file = %file.display(), more, "more was not taken over");
    }
}
