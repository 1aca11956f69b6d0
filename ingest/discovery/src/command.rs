//! What the task that owns the state is told.

use std::sync::Arc;

use pharos_config::{DiscoveryConfigs, TargetGroup};
use tokio::sync::oneshot;

#[derive(Debug)]
pub(super) enum Command {
    Apply { jobs: Vec<(String, DiscoveryConfigs)>, done: oneshot::Sender<()> },
    Report { provider: ProviderId, groups: Vec<Arc<TargetGroup>> },
}

/// Tells a running mechanism from one that it replaced.
pub(super) type ProviderId = u64;
