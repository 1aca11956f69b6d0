//! Validation of posted alerts, and merging of two reports of the same alert. Merging does not depend on when or where
//! it happens, so all nodes reach the same result.

use std::collections::BTreeMap;

use pharos_model::labels::{is_legacy_label_name, push_label, quote};
use pharos_model::{LabelSet, TimestampMs};

use super::{Alert, AsOf, End, UtcOffsets};

/// A source gives a new end with each report. The alert's validity counts as unchanged unless it grows by more than
/// this.
const SAME_TIME_MS: i64 = 1000;
/// Go's zero time, 0001-01-01T00:00:00Z. Clients send it for a time that is unset.
const GO_ZERO_TIME: TimestampMs = -62_135_596_800_000;

/// Maximum total size of an alert's labels, annotations and URL. Alerts of rules have the same limit.
const ALERT_BYTES_MAX: usize = 256 << 10;
/// Maximum number of an alert's labels, and of its annotations.
const ENTRIES_MAX: usize = 4_096;

/// An alert in the body of `POST /api/v2/alerts`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostedAlert {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub starts_at: Option<TimestampMs>,
    pub ends_at: Option<TimestampMs>,
    pub generator_url: String,
    pub offsets: UtcOffsets,
}

/// Parameters for accepting posted alerts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptOptions {
    pub now: TimestampMs,
    pub resolve_timeout_ms: i64,
    /// Whether only names that are valid in Prometheus 2 are accepted (`--enable-feature=classic-mode`).
    pub legacy_names: bool,
}

/// The reason why a posted alert is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAlert {
    #[error("start time must be before end time")]
    EndsBeforeStart,
    #[error("at least one label pair required")]
    NoLabels,
    #[error("invalid label set: invalid name {}", quote(.0))]
    LabelName(String),
    #[error("invalid annotations: invalid name {}", quote(.0))]
    AnnotationName(String),
    #[error("the labels, annotations and URL of the alert take {0} bytes (limit: {ALERT_BYTES_MAX} bytes)")]
    TooLarge(usize),
    #[error("the alert has {0} labels or annotations (limit: {ENTRIES_MAX} of each)")]
    TooManyEntries(usize),
}

impl PostedAlert {
    /// Returns whether the source reports the alert as resolved.
    pub fn is_resolved(&self, now: TimestampMs) -> bool {
        self.ends_at.is_some_and(|at| at != GO_ZERO_TIME && at <= now)
    }

    pub fn accept(mut self, accept_options: AcceptOptions) -> Result<Alert, InvalidAlert> {
        self.labels.retain(|_, value| !value.is_empty());
        let known = |at: Option<TimestampMs>| at.filter(|at| *at != GO_ZERO_TIME);
        let end = match known(self.ends_at) {
            None => End::TimesOutAt(accept_options.now.saturating_add(accept_options.resolve_timeout_ms)),
            Some(at) if at > accept_options.now => End::ExpiresAt(at),
            Some(at) => End::Resolved(at),
        };

        // The Alertmanager defaults a missing start to the end, even if that is in the future. Each report would then
        // restart the alert, so the default is capped at the current time.
        let began_by = known(self.ends_at).map_or(accept_options.now, |at| at.min(accept_options.now));
        let starts_at = known(self.starts_at).unwrap_or(began_by);

        if end.at().is_some_and(|end| end < starts_at) {
            return Err(InvalidAlert::EndsBeforeStart);
        }
        self.check_size()?;
        self.check_names(accept_options.legacy_names)?;

        Ok(Alert {
            labels: canonical(&self.labels),
            annotations: (&self.annotations).into(),
            starts_at,
            end,
            generator_url: self.generator_url.into(),
            updated_at: accept_options.now,
            offsets: self.offsets,
            rule_labels: None,
        })
    }

    fn check_size(&self) -> Result<(), InvalidAlert> {
        let entries = self.labels.len().max(self.annotations.len());
        if entries > ENTRIES_MAX {
            return Err(InvalidAlert::TooManyEntries(entries));
        }
        let texts = self.labels.iter().chain(&self.annotations).map(|(name, value)| name.len() + value.len());
        let bytes = self.generator_url.len() + texts.sum::<usize>();
        if bytes > ALERT_BYTES_MAX { Err(InvalidAlert::TooLarge(bytes)) } else { Ok(()) }
    }

    fn check_names(&self, legacy: bool) -> Result<(), InvalidAlert> {
        let is_wrong = |name: &&String| name.is_empty() || (legacy && !is_legacy_label_name(name));
        if self.labels.is_empty() {
            return Err(InvalidAlert::NoLabels);
        }
        if let Some(name) = self.labels.keys().find(is_wrong) {
            return Err(InvalidAlert::LabelName(name.clone()));
        }
        match self.annotations.keys().find(is_wrong) {
            Some(name) => Err(InvalidAlert::AnnotationName(name.clone())),
            None => Ok(()),
        }
    }
}

/// Builds a label set from names and values that are already validated and sorted.
fn canonical(labels: &BTreeMap<String, String>) -> LabelSet {
    let mut bytes = Vec::with_capacity(labels.iter().map(|(name, value)| name.len() + value.len() + 2).sum());
    labels.iter().for_each(|(name, value)| push_label(&mut bytes, name, value));
    LabelSet::from_canonical_trusted(&bytes)
}

/// Merges two reports with the same labels, given in either order. If their time ranges overlap, they describe the same
/// firing period. Otherwise the newer report replaces the older.
pub fn merge(one: &Alert, other: &Alert) -> Alert {
    let (older, newer) = if other.updated_at < one.updated_at { (other, one) } else { (one, other) };
    let mut merged = newer.clone();
    if overlap(older, newer) {
        if older.starts_at < newer.starts_at {
            (merged.starts_at, merged.offsets.start_minutes) = (older.starts_at, older.offsets.start_minutes);
        }
        merged.end = merged_end(older.end, newer.end);
    }
    merged
}

fn overlap(one: &Alert, other: &Alert) -> bool {
    let ends = |alert: &Alert| alert.end.at().unwrap_or(TimestampMs::MAX);
    one.starts_at < ends(other) && other.starts_at < ends(one)
}

fn merged_end(older: End, newer: End) -> End {
    match (older, newer) {
        (End::Resolved(one), End::Resolved(other)) => End::Resolved(one.max(other)),
        // If two replicas of a source report at different intervals, the later end is kept for the slower one. An end
        // derived from `resolve_timeout` is not kept in this way.
        (End::ExpiresAt(requested), End::ExpiresAt(end) | End::TimesOutAt(end)) if requested > end => older,
        _ => newer,
    }
}

/// Adjusts a report about an alert that is known to be firing. Returns `None` if the report resolves an earlier firing
/// period. A resolution without a start of its own applies to the current period, even if the start of that period came
/// from a clock that is ahead.
pub(super) fn reported_while_firing(report: Alert, known: &Alert) -> Option<Alert> {
    match report.end {
        End::Resolved(at) if at > known.starts_at => Some(report),
        End::Resolved(at) if at == report.starts_at => {
            Some(Alert { starts_at: known.starts_at, end: End::Resolved(known.starts_at + 1), ..report })
        }
        End::Resolved(_) => None,
        End::Open | End::ExpiresAt(_) | End::TimesOutAt(_) => Some(report),
    }
}

/// Returns whether a report only renews an unchanged alert. Renewals need not be written to disk or fetched by peers,
/// because a starting node gives each alert its full validity again.
pub(super) fn is_renewal(known: &Alert, report: &Alert, as_of: AsOf) -> bool {
    let time = |alert: &Alert| match alert.end {
        End::ExpiresAt(at) | End::TimesOutAt(at) => Some(at.saturating_sub(alert.updated_at)),
        End::Open | End::Resolved(_) => None,
    };
    let has_same_time = match (time(known), time(report)) {
        (Some(known), Some(report)) => report <= known + SAME_TIME_MS,
        _ => known.end == report.end,
    };
    let is_as_before = known.fires(as_of) == report.fires(as_of) && known.starts_at == report.starts_at;
    is_as_before && has_same_time && known.annotations == report.annotations
}
