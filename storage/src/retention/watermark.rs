//! Finds the time up to which the series of a selector have expired, from the records in the manifests.

use pharos_model::{Matcher, TimeRange, TimestampMs};

use super::{SelectorRetention, SeriesCutoff, SeriesRetention};
use crate::manifest::{Expiry, ExpiryRules, Manifest, MatcherText};

/// What has expired from the manifests of a tenant.
#[derive(Debug, Default)]
pub struct ExpiryWatermarks(Vec<Watermark>);

#[derive(Debug)]
struct Watermark {
    times: TimeRange,
    /// The rules and their reference time, or `None` if all series have expired.
    rules: Option<(SeriesRetention, TimestampMs)>,
}

impl ExpiryWatermarks {
    pub fn from_manifests<'a>(manifests: impl IntoIterator<Item = &'a Manifest>) -> Self {
        let records = manifests.into_iter().flat_map(|manifest| &manifest.expired().records);
        Self(records.map(Watermark::from_record).collect())
    }

    /// Returns the time up to which some series of a selector may have lost raw samples.
    pub fn until_ms(&self, selector: &[Matcher]) -> Option<TimestampMs> {
        let of_record = |Watermark { times, rules }: &Watermark| {
            let Some((rules, newest_ms)) = rules else { return Some(times.end_ms) };
            let cutoff_ms = newest_ms.saturating_sub(rules.shortest_for_ms(selector)?);
            (cutoff_ms >= times.start_ms).then_some(cutoff_ms.min(times.end_ms))
        };
        self.0.iter().filter_map(of_record).max()
    }
}

impl Watermark {
    /// Rules that cannot be read are taken to concern all series.
    fn from_record(record: &Expiry) -> Self {
        let rules = record.rules.as_ref().and_then(|rules| {
            let compiled = |(matchers, keep_ms): &(Vec<MatcherText>, Option<i64>)| {
                let matchers = matchers.iter().map(|matcher| matcher.compile().ok()).collect::<Option<_>>()?;
                Some(SelectorRetention { matchers, keep_ms: *keep_ms })
            };
            let selectors = rules.selectors.iter().map(compiled).collect::<Option<_>>()?;
            Some((SeriesRetention { selectors, default_ms: rules.default_ms }, rules.newest_ms))
        });
        Self { times: TimeRange::new(record.min_ts, record.max_ts), rules }
    }
}

impl From<&SeriesCutoff> for ExpiryRules {
    fn from(cutoff: &SeriesCutoff) -> Self {
        let stored = |rule: &SelectorRetention| (rule.matchers.iter().map(MatcherText::from).collect(), rule.keep_ms);
        Self {
            newest_ms: cutoff.newest_ms,
            selectors: cutoff.rules.selectors.iter().map(stored).collect(),
            default_ms: cutoff.rules.default_ms,
        }
    }
}

#[cfg(test)]
mod tests;
