//! Silences, stored as small strings by id and written in atomic batches. This module does not interpret their content.
//!
//! Each silence carries its retention time. Deletion depends only on the timestamps in commands, so all replicas delete
//! the same silences.

mod shards;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::shards::Silences;
use super::topology::CHANGES_MAX;

/// Maximum number of silences, including expired ones that are still shown.
pub const SILENCES_MAX: usize = 10_000;
/// Maximum length of a silence id, in bytes.
pub const SILENCE_ID_BYTES_MAX: usize = 64;
/// Maximum size of one silence's content, in bytes.
pub const SILENCE_BYTES_MAX: usize = 32 << 10;
/// Maximum total size of all ids and contents.
pub const SILENCES_BYTES_MAX: usize = 16 << 20;
/// Maximum number of silences in one write, chosen so that their JSON encoding fits into a Raft entry.
pub const SILENCE_WRITES_MAX: usize = 8;

/// The current state of a silence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilenceText {
    /// The version, which starts at 1 and is incremented by each change.
    pub version: u64,
    /// The time after which the silence may be deleted, in milliseconds since the Unix epoch.
    pub keep_until_ms: i64,
    pub content: String,
}

/// The new state of a silence, written only if the silence is still at version `expected` (0 if it does not exist).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilenceWrite {
    pub expected: u64,
    pub keep_until_ms: i64,
    pub content: String,
}

/// The reason why a write was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SilenceRejection {
    /// The id of a conflicting silence and its current version (0 if it does not exist).
    Conflict(String, u64),
    Refused(String),
}

impl Silences {
    /// Checks that the whole batch may be written.
    pub(super) fn check(
        &self,
        writes: &BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    ) -> Result<(), SilenceRejection> {
        check_each(writes, forget_before_ms).map_err(SilenceRejection::Refused)?;
        if self.has(writes) {
            return Ok(());
        }

        let version = |id: &str| self.get(id).map_or(0, |silence| silence.version);
        if let Some((id, _)) = writes.iter().find(|(id, write)| version(id) != write.expected) {
            return Err(SilenceRejection::Conflict(id.clone(), version(id)));
        }

        let mut after = self.clone();
        after.write(writes.clone(), forget_before_ms);
        let bytes = after.bytes();

        let reason = if after.len() > SILENCES_MAX {
            format!("there are {} silences, no more than {SILENCES_MAX} are kept", self.len())
        } else if bytes > SILENCES_BYTES_MAX {
            format!("all silences would take {bytes} bytes, the limit is {SILENCES_BYTES_MAX}")
        } else {
            return Ok(());
        };
        Err(SilenceRejection::Refused(format!("{reason}; one that has ended counts until its retention is over")))
    }

    /// Writes a batch that has passed `check`, and deletes the silences whose retention has expired.
    pub(super) fn write(&mut self, writes: BTreeMap<String, SilenceWrite>, forget_before_ms: i64) {
        self.forget(forget_before_ms);
        self.extend(writes.into_iter().map(|(id, write)| (id, write.written())));
    }

    /// Returns whether the batch has already been written, which identifies a retry.
    fn has(&self, writes: &BTreeMap<String, SilenceWrite>) -> bool {
        writes.iter().all(|(id, write)| self.get(id).is_some_and(|silence| write.made(silence)))
    }

    /// Validates silences that were read from a checkpoint. Returns the reason if no sequence of commands could have
    /// produced them.
    pub(super) fn invalid(&self) -> Option<String> {
        let broken = self.iter().find(|(_, silence)| silence.version == 0 || silence.version > CHANGES_MAX);
        broken.map(|(id, silence)| format!("silence {id} has version {}", silence.version))
    }
}

impl SilenceWrite {
    fn written(self) -> SilenceText {
        let Self { expected, keep_until_ms, content } = self;
        SilenceText { version: expected + 1, keep_until_ms, content }
    }

    fn made(&self, silence: &SilenceText) -> bool {
        let Self { expected, keep_until_ms, content } = self;
        silence.version == expected.saturating_add(1)
            && silence.keep_until_ms == *keep_until_ms
            && silence.content == *content
    }
}

/// Runs the checks that do not depend on the stored silences.
fn check_each(writes: &BTreeMap<String, SilenceWrite>, forget_before_ms: i64) -> Result<(), String> {
    if writes.len() > SILENCE_WRITES_MAX {
        return Err(format!("{} silences written at once, the limit is {SILENCE_WRITES_MAX}", writes.len()));
    }
    for (id, write) in writes {
        if id.is_empty() || id.len() > SILENCE_ID_BYTES_MAX {
            return Err(format!("ids of silences have 1 to {SILENCE_ID_BYTES_MAX} bytes"));
        }
        let bytes = write.content.len();
        if bytes > SILENCE_BYTES_MAX {
            return Err(format!("silence of {bytes} bytes, the limit is {SILENCE_BYTES_MAX}"));
        }
        if write.keep_until_ms < forget_before_ms {
            return Err(format!("silence {id} would be forgotten at once: its retention is over"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
