//! `meta.json`: which block it is, and from when to when.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use serde::Deserialize;

use crate::Reason;

/// Of Prometheus' file, with what Thanos adds.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Meta {
    /// 26 letters and digits, another one for each block that was ever written.
    pub ulid: String,
    /// Start in, end out.
    pub min_time: TimestampMs,
    pub max_time: TimestampMs,
    #[serde(default)]
    pub stats: Stats,
    version: u32,
    #[serde(default)]
    thanos: Thanos,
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
    /// Mimir writes `null`.
    labels: Option<BTreeMap<String, String>>,
    downsample: Downsample,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct Downsample {
    resolution: i64,
}

impl Meta {
    pub fn decode(text: &[u8]) -> Result<Self, Reason> {
        let meta: Self = serde_json::from_slice(text)?;
        if meta.version != 1 {
            return Err(Reason::Version { what: "meta.json", found: meta.version });
        }
        if meta.ulid.len() != 26 || !meta.ulid.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase()) {
            return Err(Reason::Malformed("the field `ulid` is no ULID"));
        }
        Ok(meta)
    }

    /// Labels that all series of a block of Thanos have, besides those in its index. Mimir's own, whose names begin and end with two
    /// underscores, say how it has divided its blocks and belong to no series.
    pub fn external_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.thanos.labels.iter().flatten();
        let is_mimirs = |name: &str| name.starts_with("__") && name.ends_with("__");
        labels.map(|(name, value)| (name.as_str(), value.as_str())).filter(move |(name, _)| !is_mimirs(name))
    }

    /// Between the samples of a block that Thanos has downsampled, in milliseconds; 0 for samples as they were scraped.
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
            {{"labels": {{"replica": "a", "__compactor_shard_id__": "1_of_4"}}, "downsample": {{"resolution": 300000}}, "source": "sidecar"}}}}"#
        );
        let meta = Meta::decode(text.as_bytes()).unwrap();
        assert_eq!(meta.external_labels().collect::<Vec<_>>(), [("replica", "a")]);
        assert_eq!((meta.resolution_ms(), meta.stats), (300_000, Stats::default()));
    }

    #[test]
    fn what_is_no_meta_file_is_refused() {
        let decode = |ulid: &str, version: u32| {
            let text = format!(r#"{{"ulid": "{ulid}", "minTime": 1, "maxTime": 2, "version": {version}}}"#);
            Meta::decode(text.as_bytes()).map(|meta| meta.ulid).map_err(|reason| reason.to_string())
        };
        assert_eq!(decode(ULID, 1).unwrap(), ULID);
        assert_eq!(decode(ULID, 2).unwrap_err(), "meta.json has version 2, which is not known");
        assert_eq!(decode("../../x", 1).unwrap_err(), "the field `ulid` is no ULID");
    }
}
