//! A part of the data that a restore would not bring back.

use std::fmt;

use pharos_model::TimestampMs;
use pharos_model::time::rfc3339;
use serde::Serialize;

/// Data that a store once had, and lacks now. A field that is `None` does not narrow it down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Hole {
    pub kind: HoleKind,
    pub tenant: Option<String>,
    pub partition: Option<u16>,
    /// The missing samples are from this time on, and up to `max_time_ms`.
    pub min_time_ms: Option<TimestampMs>,
    pub max_time_ms: Option<TimestampMs>,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HoleKind {
    /// A data file is missing or damaged.
    DataFile,
    ManifestLost,
    /// The shipped WAL has dropped samples whose data files the manifest does not list yet.
    ManifestOutdated,
    ShippedWal,
    /// The backup of the cluster's state is missing or outdated, or the record of a deletion is.
    State,
    /// An object that says what the store has is missing, so nothing shows that the rest is complete.
    Receipt,
    /// The first run of `pharos backup copy` has not ended.
    CopyIncomplete,
}

impl Hole {
    /// Returns a hole that is not limited to a tenant, a partition or a time.
    pub fn new(kind: HoleKind, reason: String) -> Self {
        Self { kind, tenant: None, partition: None, min_time_ms: None, max_time_ms: None, reason }
    }

    pub(super) fn between(self, min_time_ms: Option<TimestampMs>, max_time_ms: Option<TimestampMs>) -> Self {
        Self { min_time_ms, max_time_ms, ..self }
    }
}

impl fmt::Display for Hole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(tenant) = &self.tenant {
            write!(f, "tenant {tenant}, ")?;
        }
        if let Some(partition) = self.partition {
            write!(f, "partition {partition}, ")?;
        }
        match (self.min_time_ms.map(rfc3339), self.max_time_ms.map(rfc3339)) {
            (Some(from), Some(to)) => write!(f, "samples from {from} to {to}: ")?,
            (Some(from), None) => write!(f, "samples from {from} on: ")?,
            (None, Some(to)) => write!(f, "samples up to {to}: ")?,
            (None, None) if self.partition.is_some() => write!(f, "any time: ")?,
            (None, None) => {}
        }
        f.write_str(&self.reason)
    }
}
