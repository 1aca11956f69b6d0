//! Reloads the secrets when their file changes. Invalid secrets never replace valid ones.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use super::{Gossip, Secrets};

/// Interval at which the file is read.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// A blocking callback that reads the secrets, or returns the reason why it cannot.
pub type ReadSecrets = Arc<dyn Fn() -> Result<Secrets, String> + Send + Sync>;

impl Gossip {
    /// Polls the secret file until the future is dropped.
    pub async fn watch_secrets(self: Arc<Self>) {
        loop {
            sleep(POLL_INTERVAL).await;
            let looking = Arc::clone(&self);
            // A panic is propagated, so that the supervisor of this task restarts it.
            spawn_blocking(move || looking.renew_secrets()).await.expect("looking at the secrets");
        }
    }

    /// Reads the secrets and applies them if they have changed. Blocks.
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
