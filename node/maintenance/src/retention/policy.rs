//! The settings that decide what retention deletes, and how to combine two of them so that neither loses anything.

use std::collections::BTreeSet;

use pharos_cluster::meta::DOCUMENT_VERSIONS_MAX;
use pharos_config::server::RetentionConfig;
use pharos_config::{ByteSize, PromDuration};
use pharos_replica::config::Downsampling;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::retention::longer;
use serde::{Deserialize, Serialize};

const PPM_PER_PERCENT: f64 = 10_000.0;

/// The settings that come from a node's flags and configuration. The default keeps everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Limits {
    pub time_ms: Option<i64>,
    pub size: Option<SizeLimit>,
    /// See [`pharos_storage::retention::Keep::downsampled_ms`].
    pub downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
    /// Whether downsampled files must be written, because they outlive their raw files.
    pub downsamples: bool,
}

/// A retention size, which is the larger of its two values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SizeLimit {
    pub bytes: u64,
    /// Millionths of the disk that holds the data files.
    pub disk_ppm: u32,
}

/// All settings of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Policy {
    pub limits: Limits,
    /// Versions of `retention.yml`. A sample is kept as long as any of them keeps it.
    pub rules: BTreeSet<RulesDigest>,
}

/// Identifies a text of `retention.yml`. Version numbers would not do, because a restore starts them again at 1. A
/// digest whose text is not in the document's history stands for rules that keep everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct RulesDigest(String);

impl RulesDigest {
    pub(crate) fn of(text: &str) -> Self {
        let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
        Self(digest.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

impl Limits {
    pub(super) fn of(config: &RetentionConfig, downsampling: &Downsampling) -> Self {
        let size = if config.percentage > 0.0 {
            Some(SizeLimit { bytes: 0, disk_ppm: ((config.percentage * PPM_PER_PERCENT).round() as u32).max(1) })
        } else {
            (config.size.0 > 0).then_some(SizeLimit { bytes: config.size.0, disk_ppm: 0 })
        };
        Self {
            time_ms: Some(config.time.0).filter(|time_ms| *time_ms > 0),
            size,
            downsampled_ms: downsampling.keep_ms,
            downsamples: downsampling.makes_copies(size.is_some()) && downsampling.keep_ms.iter().any(Option::is_some),
        }
    }

    /// Returns the limits that keep whatever either of the two keeps.
    pub(super) fn or_longer(self, other: Self) -> Self {
        let larger = |(one, other): (SizeLimit, SizeLimit)| SizeLimit {
            bytes: one.bytes.max(other.bytes),
            disk_ppm: one.disk_ppm.max(other.disk_ppm),
        };
        Self {
            time_ms: longer(self.time_ms, other.time_ms),
            size: self.size.zip(other.size).map(larger),
            downsampled_ms: std::array::from_fn(|at| self.downsampled_ms[at].max(other.downsampled_ms[at])),
            downsamples: self.downsamples || other.downsamples,
        }
    }

    pub(super) fn as_config(&self) -> RetentionConfig {
        RetentionConfig {
            time: PromDuration(self.time_ms.unwrap_or_default()),
            size: ByteSize(self.size.map_or(0, |size| size.bytes)),
            percentage: self.size.map_or(0.0, |size| f64::from(size.disk_ppm) / PPM_PER_PERCENT),
        }
    }

    /// Describes all limits, for example `15d or 10GiB (1h resolution: 1y)`.
    pub(super) fn describe(&self) -> String {
        let raw = Some(text(&self.as_config())).filter(|text| !text.is_empty()).unwrap_or_else(|| "no limit".into());
        let of_resolution = |(resolution_ms, keep_ms): (i64, Option<i64>)| {
            Some(format!("{} resolution: {}", PromDuration(resolution_ms), PromDuration(keep_ms?)))
        };
        let downsampled: Vec<String> =
            RESOLUTIONS_MS.into_iter().zip(self.downsampled_ms).filter_map(of_resolution).collect();
        let off = if self.downsamples { "" } else { ", but no downsampling" };
        if downsampled.is_empty() { raw } else { format!("{raw} ({}{off})", downsampled.join(", ")) }
    }
}

impl Policy {
    /// Widens the policy, so that it also keeps what `other` keeps.
    pub(super) fn widen(&mut self, other: &Self) {
        self.limits = self.limits.or_longer(other.limits);
        self.rules.extend(other.rules.iter().cloned());
        // The history no longer has all of these texts, so one digest without a text means the same.
        if self.rules.len() > DOCUMENT_VERSIONS_MAX {
            self.rules = other.rules.iter().cloned().chain([RulesDigest::default()]).collect();
        }
    }
}

/// Formats the limits as Prometheus does, for example `15d or 10GiB`.
pub(super) fn text(limits: &RetentionConfig) -> String {
    let limits = [
        (limits.time.0 > 0, limits.time.to_string()),
        (limits.size.0 > 0, limits.size.to_string()),
        (limits.percentage > 0.0, format!("{}%", limits.percentage)),
    ];
    let given = limits.into_iter().filter_map(|(is_given, text)| is_given.then_some(text));
    given.collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_takes_the_value_that_keeps_more() {
        let size = |bytes, disk_ppm| Some(SizeLimit { bytes, disk_ppm });
        let day_ms = Some(24 * 3_600_000);
        let one = Limits { time_ms: day_ms, size: size(1 << 30, 0), downsampled_ms: [None, day_ms], downsamples: true };
        let other = Limits { time_ms: Some(1), size: size(0, 500_000), ..Limits::default() };
        assert_eq!(one.or_longer(other), other.or_longer(one));
        assert_eq!(one.or_longer(other).describe(), "1d or 1GiB or 50% (1h resolution: 1d)");
        let by_time = Limits { size: None, ..other };
        let by_size = Limits { time_ms: None, ..other };
        assert_eq!(by_time.or_longer(by_size).describe(), "no limit");
    }

    #[test]
    fn more_rules_than_the_history_holds_keep_everything() {
        let policy =
            |number: usize| Policy { limits: Limits::default(), rules: [RulesDigest::of(&number.to_string())].into() };
        let mut all = policy(0);
        (1..=DOCUMENT_VERSIONS_MAX).for_each(|number| all.widen(&policy(number)));
        assert!(all.rules.len() == 2 && all.rules.contains(&RulesDigest::default()), "{all:?}");
    }
}
