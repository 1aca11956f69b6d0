//! Decides how long a block with unreadable chunks waits before it is sealed without them.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{PartitionId, TenantId};
use pharos_storage::seal::{OnDamage, SealError, SealReport};
use pharos_storage::select::ReadError;

/// The wait gives the disk a chance to read the chunks again. Other replicas may also have the lost data, and one of
/// them takes over once this replica is rebuilt.
const GRACE_PERIOD: Duration = Duration::from_secs(3600);

/// The time since which each head has failed to seal because of unreadable chunks.
#[derive(Debug, Default)]
pub struct Damage(Mutex<HashMap<(PartitionId, TenantId), Duration>>);

impl Damage {
    /// Records the result of a sealing run at the monotonic time `now`.
    pub fn note(&self, head: (PartitionId, TenantId), sealed: &Result<SealReport, SealError>, now: Duration) {
        if let Err(SealError::Read(ReadError::DamagedChunk { .. })) = sealed {
            self.0.lock().entry(head).or_insert(now);
        } else {
            self.0.lock().remove(&head);
        }
    }

    pub fn verdict(&self, head: &(PartitionId, TenantId), now: Duration) -> OnDamage {
        let is_over = |since: &Duration| now.saturating_sub(*since) >= GRACE_PERIOD;
        if self.0.lock().get(head).is_some_and(is_over) { OnDamage::LeaveOut } else { OnDamage::Fail }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_chunks_are_skipped_after_an_hour_without_repair() {
        let damage = Damage::default();
        let head = (PartitionId(0), TenantId::anonymous());
        let secs = Duration::from_secs;
        let chunk = ReadError::DamagedChunk { series: String::new(), file: String::new(), offset: 0, reason: "" };
        let damaged = Err(SealError::Read(chunk));
        damage.note(head.clone(), &damaged, secs(10));
        damage.note(head.clone(), &damaged, secs(70));
        let at = |now| damage.verdict(&head, secs(now));
        assert_eq!((at(3609), at(3610)), (OnDamage::Fail, OnDamage::LeaveOut));
        damage.note(head.clone(), &Ok(SealReport::default()), secs(400));
        assert_eq!(at(9999), OnDamage::Fail);
    }
}
