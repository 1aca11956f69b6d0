//! What one slice has to know of those before it. It grows with the series of one time, and not with the bucket.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use pharos_model::labels::quote;
use pharos_model::time::rfc3339_millis;
use pharos_model::{BlockSpan, LabelSet, TimestampMs};

use super::choice::Tail;
use super::naming::Naming;
use super::replica_labels::Role;
use crate::spans::Spans;

/// A command to delete more metrics than this names only their source.
const DELETED_NAMES_MAX: usize = 30;

/// The ends of counters, by the hash of their labels.
pub(super) type Tails = HashMap<u64, Tail>;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// By source. It is `None` if there are no replicas to switch between.
    pub tails: Option<BTreeMap<LabelSet, Tails>>,
    /// It is `None` if there is only one source.
    pub claims: Option<Claims>,
    pub deletions: Deletions,
    /// The replica labels that series have, and those of them that some series keep.
    pub series_labels: BTreeSet<String>,
    pub kept_labels: BTreeSet<String>,
    /// The labels of series that were taken for replicas although the user has not listed them, with their values.
    pub presumed_replicas: BTreeSet<String>,
    /// Whether samples were left out because the cluster has its own for their time.
    pub has_yielded_to_cluster: bool,
}

impl Ledger {
    pub(super) fn note_labels(&mut self, naming: &Naming) {
        self.series_labels.extend(naming.roles.keys().cloned());
        for (name, value, role) in naming.values() {
            match role {
                Role::Own => drop(self.kept_labels.insert(name.to_owned())),
                Role::Scraper | Role::Sender => drop(self.presumed_replicas.insert(format!("{name}={}", quote(value)))),
                Role::Listed | Role::Unclear => {}
            }
        }
    }
}

/// The source that each series of the current time comes from. Two sources yield the same series if it has a label of
/// its own where their external labels differ.
#[derive(Debug, Default)]
pub(super) struct Claims {
    sources: Vec<LabelSet>,
    /// The claims that have not ended. That of a long block must outlast those of the short blocks of another source.
    series: HashMap<u64, Vec<(usize, BlockSpan)>>,
    now_ms: Option<TimestampMs>,
}

impl Claims {
    /// Forgets the series that have ended, and returns the number of the source.
    pub(super) fn begin_slice(&mut self, source: &LabelSet, start_ms: TimestampMs) -> usize {
        if self.now_ms.replace(start_ms) != Some(start_ms) {
            self.series.retain(|_, claims| {
                claims.retain(|(_, life)| life.end_ms > start_ms);
                !claims.is_empty()
            });
        }
        self.sources.iter().position(|known| known == source).unwrap_or_else(|| {
            self.sources.push(source.clone());
            self.sources.len() - 1
        })
    }

    /// Fails with the source that has the series at the same time.
    pub(super) fn claim(&mut self, labels: &LabelSet, source: usize, life: BlockSpan) -> Result<(), &LabelSet> {
        let claims = self.series.entry(labels.hash64()).or_insert_with(|| Vec::with_capacity(1));
        let is_rival = |(owner, owned): &&(usize, BlockSpan)| {
            *owner != source && owned.start_ms < life.end_ms && life.start_ms < owned.end_ms
        };
        if let Some((owner, _)) = claims.iter().find(is_rival) {
            return Err(&self.sources[*owner]);
        }
        claims.push((source, life));
        Ok(())
    }
}

/// What has to be deleted before the import can be completed, by the external labels that it has.
#[derive(Debug, Default)]
pub(super) struct Deletions(BTreeMap<LabelSet, Deletion>);

#[derive(Debug)]
struct Deletion {
    /// It is `None` for all metrics.
    names: Option<BTreeSet<String>>,
    times: Spans,
}

impl Deletions {
    /// Adds one metric, or all of them.
    pub(super) fn add(&mut self, external: &LabelSet, name: Option<&str>, times: &Spans) {
        let empty = || Deletion { names: Some(BTreeSet::new()), times: Spans::default() };
        let deletion = self.0.entry(external.clone()).or_insert_with(empty);
        deletion.times = deletion.times.with(times).joined_to(1);
        deletion.names = deletion.names.take().zip(name).and_then(|(mut names, name)| {
            names.insert(name.to_owned());
            // Other names would have to be escaped in a regular expression.
            let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:".contains(&byte));
            (is_plain && names.len() <= DELETED_NAMES_MAX).then_some(names)
        });
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(external, Deletion { names, times })| {
            let span = times.iter().next()?;
            let names = names.as_ref().map(|names| Vec::from_iter(names.iter().map(String::as_str)).join("|"));
            let others = external.to_string().replacen('{', if external.is_empty() { "" } else { ", " }, 1);
            let selector = format!("{{__name__=~{}{others}", quote(names.as_deref().unwrap_or(".+")));
            Some(format!(
                "pharos series delete '{}' --start={} --end={}",
                selector.replace('\'', "'\\''"),
                rfc3339_millis(span.start_ms),
                rfc3339_millis(span.end_ms - 1)
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_belongs_to_one_source_at_a_time() {
        let [eu, us, series] = ["eu", "us", "orders"].map(|value| LabelSet::from_pairs([("cluster", value)]));
        let mut claims = Claims::default();
        let first = claims.begin_slice(&eu, 0);
        assert_eq!(claims.claim(&series, first, BlockSpan::new(0, 10)), Ok(()));
        let second = claims.begin_slice(&us, 0);
        assert_eq!(claims.claim(&series, second, BlockSpan::new(9, 20)), Err(&eu));
        assert_eq!(claims.claim(&series, second, BlockSpan::new(10, 20)), Ok(()));
        assert_eq!(claims.claim(&series, second, BlockSpan::new(5, 8)), Err(&eu));
        claims.begin_slice(&eu, 20);
        assert!(claims.series.is_empty());
    }
}
