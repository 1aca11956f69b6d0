//! The interface to the storage that rules query and write.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_alerting::budget::Account;
use pharos_model::sample::stale_nan;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};
use pharos_overload::Deadlines;

use super::configured_group::ConfiguredGroup;
use super::doubt::Doubts;
use super::emergency_alerts::EmergencyAlerts;
use super::gap::Gap;
use super::input_warning::InputWarning;
use super::late_sources::LateSources;

/// The result of a rule's expression, or of a query in one of its templates.
#[derive(Debug, Default)]
pub struct RuleInput {
    pub elements: Vec<Element>,
    pub warnings: Vec<InputWarning>,
    /// The results that the store itself is not sure of. Those that its [gaps](Store::gaps) concern are added later.
    pub doubts: Doubts,
}

/// The storage that rules query and write.
pub trait Store: fmt::Debug + Send + Sync {
    /// Evaluates an expression. The query must see everything that was written before the call, or fail. A scalar is
    /// returned as an element without labels.
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>>;

    /// Returns a view for a batch of independent rules, which may share reads between them. The view sees everything
    /// that was written before the call, but not necessarily later writes. Returns `None` if there is no benefit.
    fn together(&self) -> Option<Box<dyn Store>> {
        None
    }

    /// Returns a view for the rules of one group, if the store attributes queries to their group or can prepare for
    /// them.
    fn of_group(&self, _configured: &ConfiguredGroup) -> Option<Arc<dyn Store>> {
        None
    }

    /// Writes samples and returns those that were rejected, once the others are visible to queries. After an error,
    /// some samples may have been written.
    fn write(&self, samples: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>>;

    /// Returns the newest sample of each matching series that is not stale. The default returns none, which suits a
    /// store that starts empty.
    fn newest(&self, _: Vec<Matcher>, _: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    /// Returns the last sample of each matching series that was marked stale between two evaluations. Prometheus does
    /// that when a group is removed, whereas it ends the series of a resolved alert at an evaluation.
    fn abandoned(&self, _: Vec<Matcher>, _: TimeRange) -> BoxFuture<'_, Result<Vec<NewSample>, String>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    /// Returns the recent periods in which Pharos could not store the samples that the rules read.
    fn gaps(&self) -> Vec<Gap> {
        Vec::new()
    }

    /// Returns the senders whose samples a later query at `at` may lack, for each tenant that it reads and that has any.
    fn late_sources(&self, _at: TimestampMs) -> BoxFuture<'_, Vec<LateSources>> {
        Box::pin(async { Vec::new() })
    }

    /// Returns until when groups are evaluated between their slots too, if this is the store of an emergency evaluation.
    fn catches_up_until(&self) -> Option<TimestampMs> {
        None
    }

    /// Returns the alerts that an emergency evaluation has raised for the group with this key, which it must adopt.
    fn emergency_alerts(&self, _group: Arc<str>) -> BoxFuture<'_, Option<Arc<EmergencyAlerts>>> {
        Box::pin(async { None })
    }

    /// Returns where evaluations record how late they are, so that other work can make way for them.
    fn deadlines(&self) -> Option<&Deadlines> {
        None
    }

    /// Returns the account to which a group's alerts are charged, if this is the view of a group and there is a budget.
    fn alert_account(&self) -> Option<&Account> {
        None
    }

    /// Returns the memory that the alerts of all rules of the tenant may take.
    fn tenant_alert_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Returns the maximum size of the labels and annotations that one evaluation of a rule may expand, besides those
    /// that are charged to the account.
    fn expanded_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Marks series as stale at `ts`. A series that has newer samples is not affected.
    fn end(&self, series: Vec<LabelSet>, ts: TimestampMs) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move { self.write(markers(series, ts)).await.map(drop) })
    }
}

/// Returns staleness markers for `series` at `ts`.
pub fn markers(series: Vec<LabelSet>, ts: TimestampMs) -> Vec<NewSample> {
    series.into_iter().map(|labels| NewSample { labels, ts, point: Point::Float(stale_nan()) }).collect()
}

#[derive(Clone, Debug, PartialEq)]
pub struct NewSample {
    pub labels: LabelSet,
    pub ts: TimestampMs,
    pub point: Point,
}

/// A sample that was not written, identified by its index in the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedSample {
    pub position: usize,
    /// The reason, in Prometheus's wording.
    pub reason: String,
}
