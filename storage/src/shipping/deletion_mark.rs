//! The replicated state by which a partition knows which recorded deletions it has applied. A position in the Raft log
//! cannot show that, because a log that continues from an old disk passes positions without having their entries.
//!
//! Invariant: a partition has applied every recorded deletion and finished replacement whose time is at most its mark.

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::binary::{Malformed, Reader, put_signed};
use pharos_model::{RecordKind, TimestampMs};

#[derive(Debug, Default)]
pub struct DeletionMark(Mutex<Option<TimestampMs>>);

impl DeletionMark {
    /// Encodes a command whose response is the mark.
    pub fn read() -> Bytes {
        Bytes::from(vec![RecordKind::DeletionMark as u8])
    }

    /// Encodes a command that raises the mark to at least `to_ms`, and by at least 1. Its response is the new mark.
    pub fn raise(to_ms: TimestampMs) -> Bytes {
        Self::unless_reached(to_ms, &[])
    }

    /// Encodes a command that applies `deletion` only if the mark is below `time_ms`.
    pub(super) fn unless_reached(time_ms: TimestampMs, deletion: &[u8]) -> Bytes {
        let mut out = vec![RecordKind::DeletionMark as u8];
        put_signed(&mut out, time_ms);
        out.extend_from_slice(deletion);
        out.into()
    }

    /// Applies a command of any form. `delete` applies a deletion to the heads.
    pub fn apply(&self, command: &Bytes, delete: impl FnOnce(&Bytes) -> Bytes) -> Bytes {
        let mut reader = Reader::new(command.get(1..).unwrap_or_default());
        let Ok(time_ms) = reader.signed("time of a deletion") else { return self.encode().into() };
        let mark = *self.0.lock();
        let deletion = reader.rest();
        if deletion.is_empty() {
            *self.0.lock() = Some(time_ms).max(mark.map(|mark| mark.saturating_add(1)));
            self.encode().into()
        } else if mark < Some(time_ms) {
            delete(&command.slice_ref(deletion))
        } else {
            Bytes::new()
        }
    }

    /// Returns nothing for a mark that was never raised.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.get().into_iter().for_each(|mark| put_signed(&mut out, mark));
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mark = (!bytes.is_empty()).then(|| reader.signed("deletion mark")).transpose()?;
        reader.end().map(|()| Self(Mutex::new(mark)))
    }

    pub fn replace(&self, other: Self) {
        *self.0.lock() = other.get();
    }

    pub fn get(&self) -> Option<TimestampMs> {
        *self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deletions_above_the_mark_are_applied_and_the_mark_rises_whatever_the_clock_says() {
        let mark = DeletionMark::default();
        let is_applied = |ms| mark.apply(&DeletionMark::unless_reached(ms, b"delete"), Bytes::clone) == b"delete"[..];
        let raise = |ms| mark.apply(&DeletionMark::raise(ms), |_| unreachable!());
        assert!(is_applied(100));
        assert_eq!((DeletionMark::raise(100), raise(100)), (b"\x96\xc8\x01"[..].into(), b"\xc8\x01"[..].into()));
        assert_eq!([99, 100, 101].map(is_applied), [false, false, true]);
        assert_eq!(DeletionMark::decode(&raise(7)).unwrap().get(), Some(101));
        assert_eq!(DeletionMark::decode(&mark.apply(&DeletionMark::read(), Bytes::clone)).unwrap().get(), Some(101));
    }
}
