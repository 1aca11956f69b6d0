//! Limits the incoming connections whose peer has not identified itself yet. At the limit, the oldest is evicted. A
//! real node identifies itself immediately, so a flood of silent connections only evicts its own connections.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prometheus::IntGauge;
use tokio_util::sync::CancellationToken;

pub(super) struct UnidentifiedConnections {
    max: usize,
    gauge: IntGauge,
    slots: Mutex<Slots>,
}

#[derive(Default)]
struct Slots {
    next: u64,
    taken: BTreeMap<u64, CancellationToken>,
}

/// The slot of an unidentified connection. Released on drop.
pub(super) struct ConnectionSlot<'a> {
    unidentified: &'a UnidentifiedConnections,
    id: u64,
    /// Cancelled when a newer connection needs the slot.
    pub(super) evicted: CancellationToken,
}

impl UnidentifiedConnections {
    pub(super) fn new(max: usize, gauge: IntGauge) -> Self {
        Self { max, gauge, slots: Mutex::default() }
    }

    pub(super) fn enter(&self) -> ConnectionSlot<'_> {
        let mut slots = self.slots.lock();
        while slots.taken.len() >= self.max
            && let Some((_, oldest)) = slots.taken.pop_first()
        {
            oldest.cancel();
        }
        let id = slots.next;
        let evicted = CancellationToken::new();
        slots.next += 1;
        slots.taken.insert(id, evicted.clone());
        self.gauge.set(slots.taken.len() as i64);
        ConnectionSlot { unidentified: self, id, evicted }
    }
}

impl Drop for ConnectionSlot<'_> {
    fn drop(&mut self) {
        let mut slots = self.unidentified.slots.lock();
        slots.taken.remove(&self.id);
        self.unidentified.gauge.set(slots.taken.len() as i64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_makes_room() {
        let gauge = IntGauge::new("strangers", "test").expect("a metric");
        let unidentified = UnidentifiedConnections::new(2, gauge.clone());
        let first = unidentified.enter();
        let second = unidentified.enter();
        drop(second);
        let second = unidentified.enter();
        assert!(!first.evicted.is_cancelled());
        let third = unidentified.enter();
        assert!(first.evicted.is_cancelled());
        assert!(!second.evicted.is_cancelled() && !third.evicted.is_cancelled());
        drop(first);
        assert_eq!(gauge.get(), 2);
    }
}
