//! The warnings of a read, each with a kind. `docs/adr/0063-missing-input.md` has the reasons.
//!
//! Invariant: callers decide by the kind. Only `parse` looks at a text, because other servers send nothing else.

mod parse;

use std::fmt;

use pharos_model::time::rfc3339;
use pharos_model::{Matcher, ReadScope, TenantId, TimeRange, TimestampMs, duration};
use pharos_storage::manifest::LostSamples;

// Other releases recognize warnings by these beginnings, so they must not change.
const PROMQL: &str = "PromQL warning: ";
const PARTIAL: &str = "partial response";
const IMPORTING: &str = "the history of Prometheus is still being imported";
const LOST_FILE: &str = "the result may be incomplete: a data file";
const EXPIRED: &str = "some raw samples are past retention";
const DOWNSAMPLED: &str = "some raw samples are past retention, so downsampled data was read";
const UNDERCOUNT: &str = "counts and sums may be too low";
const TRUNCATED: &str = "results truncated due to limit";
const ALL_DROPPED: &str = "drop.yml drops all new samples of ";
const SOME_DROPPED: &str = "the result may lack series that drop.yml drops";

/// What a warning is about. Responses list warnings in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum WarningKind {
    /// A quorum or a source of a view was unavailable, and the caller accepts a partial response.
    Partial,
    /// A remote read endpoint contributed nothing.
    RemoteStore,
    /// The node has not yet imported that time from the Prometheus whose place it has taken.
    Importing,
    LostFile,
    /// Raw samples are past retention, and their downsampled data was not read.
    Expired,
    /// Downsampled data overlaps, and some of it was taken for duplicates.
    Undercount,
    /// The result was cut at a limit.
    Truncated,
    /// A warning of another server that is not known to be harmless. That is how stores report missing data.
    Unknown,
    /// The `max_query_lookback` of a tenant hides samples.
    Lookback,
    /// `drop.yml` drops all new samples of a selector.
    AllDropped,
    /// `drop.yml` may drop some series of a selector.
    SomeDropped,
    /// Downsampled data was read in place of expired raw samples, so the result may be an estimate.
    Downsampled,
    /// A series or a group has no result, because it mixes histograms with floats or with incompatible histograms.
    MixedKinds,
    /// Any other warning that Prometheus would give for the same samples.
    PromQl,
}

impl WarningKind {
    /// Returns whether the result may differ from that over all raw samples. Such a warning is never omitted.
    pub fn is_about_input(self) -> bool {
        !matches!(self, Self::MixedKinds | Self::PromQl)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    pub kind: WarningKind,
    pub text: String,
}

impl Warning {
    pub fn new(kind: WarningKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    pub fn truncated() -> Self {
        Self::new(WarningKind::Truncated, TRUNCATED)
    }

    pub fn all_dropped(selector: &str, tenant: &TenantId) -> Self {
        Self::new(WarningKind::AllDropped, format!("{ALL_DROPPED}{selector} in tenant {tenant}"))
    }

    pub fn some_dropped(tenant: &TenantId) -> Self {
        Self::new(WarningKind::SomeDropped, format!("{SOME_DROPPED} in tenant {tenant}"))
    }

    pub fn importing(until_ms: TimestampMs) -> Self {
        Self::new(WarningKind::Importing, format!("{IMPORTING}, so samples up to {} are missing", rfc3339(until_ms)))
    }

    pub fn not_imported(times: TimeRange) -> Self {
        let until = rfc3339(times.end_ms);
        Self::new(
            WarningKind::LostFile,
            format!("{LOST_FILE} of Prometheus with samples up to {until} could not be imported"),
        )
    }

    pub(crate) fn without_source(failure: &impl fmt::Display) -> Self {
        Self::new(WarningKind::Partial, format!("{PARTIAL}, without {failure}"))
    }

    pub(crate) fn lost_file(lost: &LostSamples) -> Self {
        let from = rfc3339(lost.min_ts);
        let to = rfc3339(lost.max_ts);
        Self::new(WarningKind::LostFile, format!("{LOST_FILE} with samples between {from} and {to} was lost"))
    }

    pub(crate) fn expired() -> Self {
        Self::new(WarningKind::Expired, format!("{EXPIRED}, and the downsampled data cannot serve this query"))
    }

    pub(crate) fn expired_in_table() -> Self {
        Self::new(WarningKind::Expired, format!("{EXPIRED}: only promql() reads the downsampled data"))
    }

    pub(crate) fn downsampled(resolution_ms: i64) -> Self {
        let resolution = duration::format_ms(resolution_ms);
        Self::new(WarningKind::Downsampled, format!("{DOWNSAMPLED} at a resolution of {resolution}"))
    }

    pub(crate) fn estimated() -> Self {
        Self::new(WarningKind::Downsampled, format!("{DOWNSAMPLED}, and the values within its windows are estimates"))
    }

    pub(crate) fn undercount() -> Self {
        let reason = "some samples arrived after the raw samples of their time had expired, and cannot be told from \
                      duplicates";
        Self::new(WarningKind::Undercount, format!("{UNDERCOUNT}: {reason}"))
    }

    /// Adds the prefix that Prometheus gives to the warnings of an expression.
    pub(crate) fn in_promql(self) -> Self {
        Self::new(self.kind, format!("{PROMQL}{self}"))
    }

    /// Names the source of a view that has given the warning.
    pub fn at_source(&self, source: &str) -> Self {
        Self::new(self.kind, format!("{self} (source {source})"))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl AsRef<str> for Warning {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

/// Returns the warnings of [`ReadScope::lookback_warnings`]. Each selector comes with its oldest time.
pub fn about_lookback<'a>(
    scope: &ReadScope,
    selectors: impl IntoIterator<Item = (&'a [Matcher], TimestampMs)>,
) -> Vec<Warning> {
    scope.lookback_warnings(selectors).into_iter().map(|text| Warning::new(WarningKind::Lookback, text)).collect()
}
