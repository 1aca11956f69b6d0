//! Commands for the task that owns the discovery state.

use std::sync::Arc;

use pharos_config::{DiscoveryConfigs, TargetGroup};
use tokio::sync::oneshot;

#[derive(Debug)]
pub(super) enum Command {
    Apply { jobs: Vec<(String, DiscoveryConfigs)>, done: oneshot::Sender<()> },
    Report { provider: ProviderId, groups: Vec<Arc<TargetGroup>>, is_complete: bool },
}

/// Distinguishes a running provider from one that it replaced.
pub(super) type ProviderId = u64;
