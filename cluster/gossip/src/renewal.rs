//! Reads the secrets again when their file changes. What cannot be used never replaces what can.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use super::{Gossip, Secrets};

/// How often the file is looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Reads the secrets anew, or says why that is not possible. Blocks.
pub type ReadSecrets = Arc<dyn Fn() -> Result<Secrets, String> + Send + Sync>;

impl Gossip {
    /// Looks until it is dropped.
    pub async fn watch_secrets(self: Arc<Self>) {
        loop {
            sleep(POLL_INTERVAL).await;
            let looking = Arc::clone(&self);
            // Whoever waits for this task hears of a panic, and starts it anew.
            spawn_blocking(move || looking.renew_secrets()).await.expect("looking at the secrets");
        }
    }

    /// Takes secrets that have changed. Blocks.
    pub(super) fn renew_secrets(&self) {
        let found = (self.options.read_secrets)();
        let mut read = self.read.lock();
        if *read == found {
            return;
        }
        match &found {
            Ok(secrets) => {
                self.replace_secrets(secrets);
                info!("gossip keys reloaded");
            }
            Err(reason) => error!(reason, "cannot reload --cluster.gossip-secret-file, keeping the old keys"),
        }
        *read = found;
    }
}
