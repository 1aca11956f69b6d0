//! The stored form of a pushed metric family.

use std::collections::BTreeSet;

use prost::Message;
use twox_hash::XxHash3_64;

use crate::family::{COUNTER, Metric, MetricFamily};

/// A metric family of one group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredFamily {
    pub(crate) pushed_at_ns: i64,
    pub(crate) r#type: i32,
    /// The hash of each series' name and labels.
    pub(crate) series: BTreeSet<u64>,
    /// The family as protobuf. It stays encoded because most pushed data is only read as a whole.
    pub(crate) message: Vec<u8>,
}

impl StoredFamily {
    pub(crate) fn new(pushed_at_ns: i64, family: &MetricFamily) -> Self {
        let name = family.name();
        let message = family.encode_to_vec();
        let series = family.metric.iter().map(|metric| series(name, metric)).collect();
        Self { pushed_at_ns, r#type: family.r#type.unwrap_or(COUNTER), series, message }
    }

    pub(crate) fn family(&self) -> MetricFamily {
        MetricFamily::decode(self.message.as_slice()).expect("it was encoded here")
    }
}

/// Returns the hash that identifies a series.
pub(crate) fn series(name: &str, metric: &Metric) -> u64 {
    let mut text = name.to_owned();
    for pair in &metric.label {
        for part in [pair.name(), pair.value()] {
            text.push('\u{0}');
            text.push_str(part);
        }
    }
    XxHash3_64::oneshot(text.as_bytes())
}
