//! The configuration by which a node recognizes its own cluster, where clusters [merge](crate::bootstrap::merging).
//!
//! The default name says nothing about who runs a node, so one stale peer address would otherwise join two teams.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tracing::warn;

use crate::bootstrap::merging::Survey;

/// Maximum number of strangers that are logged.
const LOGGED_MAX: usize = 256;

/// Returns a digest of the node's configuration, or `None` if that cannot be read. It may block. Anybody can get the
/// digest with a probe, so it must reveal no secret.
pub type ReadDigest = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// The configuration that a node announces to those that probe it.
pub struct OwnConfiguration {
    read: ReadDigest,
    /// The digest that was read last, or 0 before the first.
    digest: AtomicU64,
    is_required: bool,
    /// The addresses of the strangers that have been logged.
    logged: Mutex<BTreeSet<String>>,
}

impl fmt::Debug for OwnConfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnConfiguration").field("is_required", &self.is_required).finish_non_exhaustive()
    }
}

impl OwnConfiguration {
    /// Reads the digest. With `is_required`, the node joins only a cluster in which a member has the same one.
    pub fn new(read: ReadDigest, is_required: bool) -> Self {
        let digest = AtomicU64::new(read().unwrap_or(0));
        Self { read, digest, is_required, logged: Mutex::default() }
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.load(Ordering::Relaxed)
    }

    /// Reads the digest again, and removes the nodes that this one must not join from a survey. `cluster` is the id of
    /// this node's cluster, unless it is fresh.
    pub(super) async fn screen(self: &Arc<Self>, survey: &mut Survey, cluster: Option<&str>) {
        let own = Arc::clone(self);
        if let Ok(Some(digest)) = pharos_blocking::spawn(move || (*own.read)()).await {
            self.digest.store(digest, Ordering::Relaxed);
        }
        if !self.is_required {
            return;
        }

        let mut logged = self.logged.lock();
        for address in survey.remove_strangers(self.digest(), cluster) {
            if logged.len() >= LOGGED_MAX || !logged.insert(address.clone()) {
                continue;
            }
            warn!(
                %address,
                "not joining a peer that has another configuration. If it belongs to this cluster, give both the same configuration file or the same --cluster.label"
            );
        }
    }
}
