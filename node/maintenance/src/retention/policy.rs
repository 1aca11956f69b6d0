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
    /// Returns the limits that these settings ask for. A period that they leave out is that of `in_force`, and a size that
    /// they leave out is no limit, so an omission never keeps less.
    pub(super) fn of(config: &RetentionConfig, downsampling: &Downsampling, in_force: Self) -> Self {
        let size = if config.percentage > 0.0 {
            Some(SizeLimit { bytes: 0, disk_ppm: ((config.percentage * PPM_PER_PERCENT).round() as u32).max(1) })
        } else {
            (config.size.0 > 0).then_some(SizeLimit { bytes: config.size.0, disk_ppm: 0 })
        };
        let time_ms = config.time.map_or(in_force.time_ms, |time| Some(time.0).filter(|time_ms| *time_ms > 0));
        let downsampled_ms = std::array::from_fn(|at| downsampling.keep_ms[at].or(in_force.downsampled_ms[at]));

        // Downsampling yields to a size only if no flag mentions it.
        let is_on = if downsampling.yields_to_size { in_force.downsamples } else { downsampling.is_on };
        Self { time_ms, size, downsampled_ms, downsamples: is_on && downsampled_ms.iter().any(Option::is_some) }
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
            time: self.time_ms.map(PromDuration),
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
    let time = limits.time.unwrap_or_default();
    let limits = [
        (time.0 > 0, time.to_string()),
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
    fn a_period_that_is_left_out_is_the_one_in_force_and_a_size_is_no_limit() {
        let size = Some(SizeLimit { bytes: 1, disk_ppm: 0 });
        let in_force =
            Limits { time_ms: Some(1000), size, downsampled_ms: [Some(2000), Some(3000)], downsamples: true };
        let ask = |time_ms: Option<i64>, downsampling| {
            let config = RetentionConfig { time: time_ms.map(PromDuration), ..RetentionConfig::default() };
            Limits::of(&config, &downsampling, in_force).describe()
        };
        let unsaid = Downsampling { yields_to_size: true, ..Downsampling::default() };
        let hourly = Downsampling { is_on: true, yields_to_size: false, keep_ms: [None, Some(9000)] };
        assert_eq!(ask(None, unsaid), "1s (5m resolution: 2s, 1h resolution: 3s)");
        assert_eq!(ask(Some(0), hourly), "no limit (5m resolution: 2s, 1h resolution: 9s)");
        assert_eq!(
            ask(Some(5), Downsampling::default()),
            "5ms (5m resolution: 2s, 1h resolution: 3s, but no downsampling)"
        );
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
