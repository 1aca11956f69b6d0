//! Parses `meta.json`, which holds the ID and the time range of a block.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{TimestampMs, text};
use serde::Deserialize;

use crate::Reason;

/// The labels with which Mimir and Cortex describe how they have split their blocks. They belong to no series.
const INTERNAL_LABELS: [&str; 5] =
    ["__org_id__", "__ingester_id__", "__shard_id__", "__compactor_shard_id__", "__out_of_order__"];

/// The contents of Prometheus' `meta.json`, with the fields that Thanos adds.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Meta {
    /// The block's unique ID, which consists of 26 letters and digits.
    pub ulid: String,
    /// The time range of the block. `min_time` is inclusive and `max_time` is exclusive.
    pub min_time: TimestampMs,
    pub max_time: TimestampMs,
    #[serde(default)]
    pub stats: Stats,
    version: u32,
    #[serde(default)]
    compaction: Compaction,
    #[serde(default)]
    thanos: Thanos,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Compaction {
    /// The IDs of the uncompacted blocks that this one was made from.
    sources: Option<BTreeSet<String>>,
    /// Prometheus marks the blocks that have only some samples of their time, such as those that arrived out of order.
    hints: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Stats {
    pub num_samples: u64,
    pub num_series: u64,
    pub num_chunks: u64,
    pub num_tombstones: u64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Thanos {
    /// The external labels. Mimir writes `null` here.
    labels: Option<BTreeMap<String, String>>,
    downsample: Downsample,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct Downsample {
    resolution: i64,
}

impl Meta {
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let meta: Self = serde_json::from_str(&text::decode(bytes.to_vec())?)?;
        if meta.version != 1 {
            return Err(Reason::Version { what: "meta.json", found: meta.version });
        }
        if meta.ulid.len() != 26 || !meta.ulid.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase()) {
            return Err(Reason::Malformed("the field `ulid` is not a valid ULID"));
        }
        Ok(meta)
    }

    /// Returns the external labels of a Thanos block, which all its series have in addition to those in the index.
    /// The internal labels of Mimir and Cortex are omitted.
    pub fn external_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.thanos.labels.iter().flatten();
        labels.map(|(name, value)| (name.as_str(), value.as_str())).filter(|(name, _)| !INTERNAL_LABELS.contains(name))
    }

    /// Returns whether `others` together were made from all the blocks that this one was.
    pub fn has_sources_in<'a>(&self, others: impl IntoIterator<Item = &'a Self>) -> bool {
        let known = BTreeSet::from_iter(others.into_iter().flat_map(|other| other.compaction.sources.iter().flatten()));
        self.compaction.sources.iter().flatten().all(|source| known.contains(source))
    }

    /// Returns whether Prometheus ignores the samples in its WAL that precede the end of this block.
    pub fn ends_head(&self) -> bool {
        self.compaction.hints.as_ref().is_none_or(Vec::is_empty)
    }

    /// Returns the resolution of a block that Thanos has downsampled, in milliseconds, or 0 for raw samples.
    pub fn resolution_ms(&self) -> i64 {
        self.thanos.downsample.resolution
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ULID: &str = "01HV8Z2J0000000000000000AB";

    #[test]
    fn thanos_and_mimir_add_labels() {
        let text = format!(
            r#"{{"ulid": "{ULID}", "minTime": 1, "maxTime": 2, "version": 1, "compaction": {{"level": 1}}, "thanos":
            {{"labels": {{"__replica__": "a", "__compactor_shard_id__": "1_of_4"}}, "downsample": {{"resolution": 300000}}, "source": "sidecar"}}}}"#
        );
        let meta = Meta::decode(text.as_bytes()).unwrap();
        assert_eq!(meta.external_labels().collect::<Vec<_>>(), [("__replica__", "a")]);
        assert_eq!((meta.resolution_ms(), meta.stats), (300_000, Stats::default()));
        assert_eq!(Meta::decode(format!("\u{feff}{text}").as_bytes()).unwrap().ulid, ULID);
    }

    #[test]
    fn invalid_meta_files_are_rejected() {
        let decode = |ulid: &str, version: u32| {
            let text = format!(r#"{{"ulid": "{ulid}", "minTime": 1, "maxTime": 2, "version": {version}}}"#);
            Meta::decode(text.as_bytes()).map(|meta| meta.ulid).map_err(|reason| reason.to_string())
        };
        assert_eq!(decode(ULID, 1).unwrap(), ULID);
        assert_eq!(decode(ULID, 2).unwrap_err(), "meta.json has unsupported version 2");
        assert_eq!(decode("../../x", 1).unwrap_err(), "the field `ulid` is not a valid ULID");
    }
}
