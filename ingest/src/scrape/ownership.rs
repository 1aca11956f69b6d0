//! The port through which the cluster decides which of the discovered targets this node scrapes.
//!
//! All nodes of a cluster have the same jobs and discover the same targets, and each node scrapes those that it owns. A
//! target that moves between nodes continues with the same series and the same phase (all nodes share
//! [`offset_seed`](super::ScrapeOptions::offset_seed)), and without staleness markers.
//!
//! The only state that moves with a target is the [list of its series](super::series_lists).

use std::fmt;
use std::time::Duration;

use pharos_model::partition::TargetKey;
use pharos_model::{LabelSet, TenantId};
use tokio::sync::watch;

use super::series_lists::ListLog;

/// Decides which targets a node scrapes. It is implemented by [`OwnsAll`], and by a cluster node, which owns the
/// targets of the partitions that it leads.
pub trait Ownership: fmt::Debug + Send + Sync {
    /// Returns whether this node scrapes the tenant's target with these labels.
    ///
    /// This is called for every target on each sync, so it must be fast and must not block.
    /// The result may depend only on the arguments and on state whose changes [`Self::changes`] announces.
    fn owns(&self, tenant: &TenantId, labels: &LabelSet) -> bool;

    /// Returns `false` only if `owns` would do so for a target with this key. After a change of ownership, the other
    /// targets that this node does not scrape yet are relabelled to ask `owns`, which is far more expensive.
    fn may_own(&self, _tenant: &TenantId, _key: TargetKey) -> bool {
        true
    }

    /// Returns a receiver that is notified whenever the results of `owns` may have changed, after the change has taken
    /// effect.
    ///
    /// Each notification causes every target to be checked, so related changes should be announced together. Once the
    /// sender is dropped, ownership is assumed to be fixed.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Returns how soon a new target gets an additional scrape, if nobody has made the one that was due `_overdue` ago.
    fn make_up_delay(&self, _overdue: Duration) -> Option<Duration> {
        None
    }

    /// Returns where the series of targets are listed for their next owners, if anywhere.
    fn list_log(&self) -> Option<&dyn ListLog> {
        None
    }
}

/// The ownership of a standalone node, which scrapes all targets.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnsAll;

impl Ownership for OwnsAll {
    fn owns(&self, _: &TenantId, _: &LabelSet) -> bool {
        true
    }

    fn changes(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }
}
