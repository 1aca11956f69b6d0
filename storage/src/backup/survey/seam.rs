//! Decides whether a tenant's manifest and its shipped head fit together without a hole between them.

use std::collections::BTreeMap;

use pharos_model::{TenantId, TimestampMs};
use serde::Serialize;

use crate::backup::hole::{Hole, HoleKind};
use crate::manifest::Manifest;
use crate::shipping::Intact;

/// The precision with which the oldest late sample is reported.
const LATE_PRECISION_MS: i64 = 60_000;

/// The time range of the samples of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct TenantRange {
    pub min_time_ms: TimestampMs,
    pub max_time_ms: TimestampMs,
    pub data_files: usize,
}

/// What a shipped head leaves to the data files.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeadEdge {
    /// The head has dropped all samples before this time.
    pub dropped_until_ms: TimestampMs,
    pub has_flushed_late: bool,
    pub has_released_series: bool,
    /// A version of the manifest that has all dropped samples. `None` if there was no manifest, or if it is not known.
    pub version: Option<u64>,
    /// Whether the chain records the version.
    pub is_version_known: bool,
    pub samples: Option<TenantRange>,
}

impl HeadEdge {
    /// Returns the edges of all heads of a chain. Blocks.
    pub(super) fn all(Intact { heads, versions, has_all_versions, .. }: &Intact) -> BTreeMap<TenantId, Self> {
        let mut edges = BTreeMap::new();
        for (tenant, extent) in heads.extents() {
            let late = heads.late_generations(&tenant).into_iter();
            let late = late.filter_map(|of| Some(heads.late_blocks(&tenant, of, LATE_PRECISION_MS).first()?.start_ms));
            let times = extent.min_ts.into_iter().chain(late).min().zip(extent.max_ts).filter(|(min, max)| min <= max);
            let edge = Self {
                dropped_until_ms: extent.dropped_until_ms,
                has_flushed_late: heads.has_flushed_late(&tenant),
                has_released_series: heads.release_generation(&tenant) > 0,
                version: versions.get(&tenant).copied(),
                is_version_known: *has_all_versions || versions.contains_key(&tenant),
                samples: times.map(|(min_time_ms, max_time_ms)| TenantRange {
                    min_time_ms,
                    max_time_ms,
                    data_files: 0,
                }),
            };
            edges.insert(tenant, edge);
        }
        edges
    }

    /// Returns the samples that the head has dropped and that `manifest` lacks because it is too old.
    pub(super) fn holes_before(&self, manifest: &Manifest) -> Vec<Hole> {
        let Some(needed) = self.version.filter(|needed| *needed > manifest.version) else { return Vec::new() };
        let hole = |samples: &str| {
            let found = manifest.version;
            let reason = format!(
                "{samples}, because the shipped WAL needs version {needed} of the manifest and the store has version {found}"
            );
            Hole::new(HoleKind::ManifestOutdated, reason)
        };

        let last_ms = |end_ms: TimestampMs| end_ms.saturating_sub(1);
        let sealed = self
            .gap(manifest)
            .map(|(from_ms, end_ms)| hole("they are missing").between(from_ms, Some(last_ms(end_ms))));

        // Late samples are flushed to any block that is sealed.
        let until_ms = manifest.sealed_until_ms().map(last_ms);
        let has_late = self.has_flushed_late && (until_ms.is_some() || sealed.is_none());
        let late = has_late.then(|| hole("late samples may be missing").between(None, until_ms));

        let ended = self.has_released_series.then(|| hole("series that have ended may be missing"));
        sealed.into_iter().chain(late).chain(ended).collect()
    }

    /// Returns the gap before the head, if the chain does not say whether it ever had samples.
    pub(super) fn unproven_gap(&self, manifest: &Manifest) -> Option<(Option<TimestampMs>, TimestampMs)> {
        self.gap(manifest).filter(|_| !self.is_version_known)
    }

    /// Returns the time between the last data file and the head. It is also left by blocks that were empty, deleted or
    /// expired.
    fn gap(&self, manifest: &Manifest) -> Option<(Option<TimestampMs>, TimestampMs)> {
        let from_ms = manifest.sealed_until_ms();
        (from_ms.unwrap_or(TimestampMs::MIN) < self.dropped_until_ms).then_some((from_ms, self.dropped_until_ms))
    }
}
