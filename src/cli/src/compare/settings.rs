//! Compares the retention, the flags that change results, the external labels and the relabeling.

use std::collections::BTreeSet;

use pharos_config::ByteSize;
use pharos_config::load::parse;
use pharos_model::duration::parse_ms;
use pharos_model::{LabelSet, TimestampMs};
use pharos_node::flags::FEATURES;
use serde_json::Value;

use super::refusal::Unanswered;
use super::relabeling;
use super::report::Findings;
use super::side::{Side, Sides, Vector};
use crate::fields::text;
use crate::inventory::labels;

pub(super) async fn compare(sides: &Sides, at: TimestampMs, found: &mut Findings) -> Result<(), Unanswered> {
    if let Some([old, new]) =
        found.record("the retention", field(sides, "status/runtimeinfo", "storageRetention").await)
    {
        let text =
            keeps_less(&new, &old).then(|| format!("the retention is {new} in Pharos, but {old} in the old system"));
        found.count(
            text,
            "Give Pharos the same --storage.tsdb.retention.time and .size, or it will delete history sooner.",
        );
    }
    if let Some([old, new]) = found.record("the feature flags", field(sides, "status/flags", "enable-feature").await) {
        let [old, new] = [old, new].map(|list| Vec::from_iter(FEATURES.iter().filter(|name| list.contains(**name))));
        let text =
            (old != new).then(|| format!("the feature flags are {new:?} in Pharos, but {old:?} in the old system"));
        found.count(text, "Give Pharos the same --enable-feature.");
    }
    if let Some([old, new]) = found.record("the lookback", field(sides, "status/flags", "query.lookback-delta").await) {
        // Thanos shows its default as zero.
        let [old_ms, new_ms] = [&old, &new].map(|text| parse_ms(text).ok().filter(|ms| *ms > 0).unwrap_or(300_000));
        let text = (old_ms != new_ms).then(|| format!("the lookback is {new} in Pharos, but {old} in the old system"));
        found.count(text, "Give Pharos the same --query.lookback-delta.");
    }
    if let Some([old, new]) = found.record("the external labels and the relabeling", configurations(sides).await) {
        relabeling::compare(&old, &new, found);
        let [old, new] = [old, new].map(|config| labels(&config["global"]["external_labels"]));
        let text =
            (old != new).then(|| format!("the external labels are {new} in Pharos, but {old} in the old system"));
        found.count(text, "Copy external_labels, because routes and silences match them.");
    }
    let [old, new] = sides.instant("up", at).await?;
    for (names, side) in [(added_labels(&new, &old), "Pharos"), (added_labels(&old, &new), "the old system")] {
        for name in names {
            found.differ(
                format!("series differ only by external labels: only {side} has the label {name}"),
                "Drop such labels with write_relabel_configs or `pharos import --replica-label`, or add them to the jobs with relabel_configs.",
            );
        }
    }
    Ok(())
}

async fn field(sides: &Sides, path: &str, name: &str) -> Result<[String; 2], Unanswered> {
    let old = sides.old.get(path).await?;
    let old =
        old[name].as_str().ok_or_else(|| Unanswered::Unsupported("the old system does not report it".to_owned()))?;
    Ok([old.to_owned(), text(&sides.new.get(path).await?[name]).to_owned()])
}

async fn configurations(sides: &Sides) -> Result<[Value; 2], Unanswered> {
    Ok([configuration(&sides.old).await?, configuration(&sides.new).await?])
}

/// Returns the `prometheus.yml` that is in effect.
pub(super) async fn configuration(side: &Side) -> Result<Value, Unanswered> {
    match parse::<Value>(text(&side.get("status/config").await?["yaml"])) {
        Ok(Some(config)) => Ok(config),
        // Mimir shows an empty one.
        Ok(None) if side.is_old => Err(Unanswered::Unsupported("the old system does not report them".to_owned())),
        Ok(None) => Ok(Value::Null),
        Err(_) => Err(Unanswered::Failed("a configuration is not YAML".to_owned())),
    }
}

/// Returns the time of a retention such as `15d or 10GiB`.
pub(super) fn retention_ms(text: &str) -> Option<i64> {
    text.split(" or ").find_map(|limit| parse_ms(limit).ok())
}

/// Compares two retentions by their times and sizes.
fn keeps_less(one: &str, other: &str) -> bool {
    let time_ms = |text: &str| retention_ms(text).unwrap_or(i64::MAX);
    let bytes = |text: &str| {
        text.split(" or ").find_map(|limit| parse::<ByteSize>(limit).ok()?).map_or(u64::MAX, |size| size.0)
    };
    time_ms(one) < time_ms(other) || bytes(one) < bytes(other)
}

/// Returns the names that `other` does not know, and without which a series of `one` is in `other`.
fn added_labels<'a>(one: &'a Vector, other: &Vector) -> BTreeSet<&'a str> {
    let known: BTreeSet<&str> = other.keys().flat_map(LabelSet::iter).map(|label| label.name).collect();
    let matching = one.keys().filter(|labels| other.contains_key(&labels.filter(|name| known.contains(name))));
    matching.flat_map(LabelSet::iter).map(|label| label.name).filter(|name| !known.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_is_shorter_if_either_limit_is() {
        for (less, more) in [("15d", "1y"), ("15d", ""), ("15d or 1GiB", "15d"), ("512MiB", "1GiB")] {
            assert!(keeps_less(less, more) && !keeps_less(more, less), "{less} and {more}");
        }
        assert!(!keeps_less("2w", "14d"));
    }
}
