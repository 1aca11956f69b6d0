//! Establishes that the partition has the commands of the stored chains, before its leader replaces them.

use std::time::Duration;

use pharos_watch::Latest;

use super::{REQUEST_TIMEOUT, ShipError, Shipper, TICK, Work};
use crate::object::within;
use crate::shipping::ledger::KnownChains;
use crate::shipping::names::{folder, protection_key};
use crate::shipping::replay::ReplayError;
use crate::shipping::stored::Replaceable;

/// The pause after a failed listing, for a partition that has nothing to ship.
const RELIST_PAUSE: Duration = Duration::from_secs(5);

impl Shipper {
    /// Waits until no adoption of a chain can follow. It would put back the samples that were deleted before it.
    /// [`Self::run`] must be running.
    pub async fn wait_for_adoption(&self) {
        let may_adopt = self.leadership.ledger(self.id()).is_empty();
        let mut progress = self.progress.subscribe();
        while may_adopt && !self.progress.peek(|progress| progress.has_predecessors) {
            self.wake.notify_one();
            drop(tokio::time::timeout(TICK, progress.wait_for(|progress| progress.has_predecessors)).await);
        }
    }

    /// Lists the objects that this leader may replace. The leadership is confirmed after the listing, so no later
    /// leader can have written any of them, and the ledger has all that this Raft log has produced. The caller must hold
    /// a permit for a base, because an adoption takes as much memory.
    pub(super) async fn list_predecessors(&self) -> Result<Replaceable, ShipError> {
        let stored = self.list().await?;
        if stored.listing.is_protected {
            return Err(ShipError::Protected { key: protection_key(self.id()) });
        }
        // A cluster that has been replaced by a restore still has a quorum of its own.
        within(REQUEST_TIMEOUT, &folder(self.id()), self.catalog.bucket().ensure_owned()).await?;
        self.leadership.confirm(self.id(), self.owner).await.map_err(ShipError::Leadership)?;

        let mut known = self.leadership.ledger(self.id());
        // Earlier releases kept no ledger, so only the samples of their chains can be compared.
        let is_first = self.progress.peek(|progress| !progress.has_predecessors && progress.foreign.is_none());
        let may_adopt = known.is_empty() && is_first;
        if let Err(foreign) = stored.check(&known)
            && may_adopt
        {
            // A disk with outdated manifests may lack deletions, which only a catch-up repeats.
            self.catalog.bucket().ensure_matched().await?;
            match self.leadership.adopt_chain(self.id(), self.owner).await {
                Err(ReplayError::UnknownTenant { .. }) => return Err(foreign.into()),
                adopted => adopted.map_err(|error| ShipError::Adoption(Box::new(error)))?,
            }
            known.extend(&stored.all());
            self.record(&stored.all()).await?;
        }
        let replaceable = stored.into_replaceable(&known)?;
        self.progress.send_modify(|progress| {
            progress.has_predecessors = true;
            progress.foreign = None;
        });
        Ok(replaceable)
    }

    /// Looks once for chains of a partition that has nothing to ship, because its disk may be from before its first
    /// sample.
    pub(super) async fn check_while_empty(&self, work: &mut Work) -> Result<(), ShipError> {
        let now = self.context.clock.monotonic();
        if self.progress.peek(|progress| progress.has_predecessors) || now < work.next_listing {
            return Ok(());
        }
        match self.list().await {
            Ok(stored) if stored.listing.objects.is_empty() && self.status().foreign.is_none() => {
                self.progress.send_modify(|progress| progress.has_predecessors = true);
            }
            Ok(_) => {
                let _permit = self.context.bases.acquire().await;
                self.list_predecessors().await?;
            }
            // Nothing is behind, and a failing store is reported elsewhere.
            Err(_) => work.next_listing = now + RELIST_PAUSE,
        }
        Ok(())
    }

    /// Commits objects to the ledger.
    pub(super) async fn record(&self, objects: &KnownChains) -> Result<(), ShipError> {
        self.leadership.propose(self.id(), objects.command()).await.map(drop).map_err(ShipError::Ledger)
    }
}
